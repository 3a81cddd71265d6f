//go:build linux

package ha_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

const (
	// detectionTimeout bounds the detection of an unresponsive engine: health checks with their
	// timeouts, and the delay before.
	detectionTimeout = 15 * time.Second
	// rescheduleTimeout bounds the time until its containers run elsewhere.
	rescheduleTimeout = detectionTimeout + 15*time.Second
	// promptTimeout bounds docker ps and docker info during all failures, on a machine that is
	// busy with other tests. It is shorter than the detection of an engine that hangs.
	promptTimeout = 6 * time.Second
)

func (c *cluster) enginesFail(t *testing.T) {
	for i, f := range []struct {
		name          string
		breaks, mends func(*lab.Lab, context.Context, ...string) error
	}{
		{"an engine is killed", (*lab.Lab).Kill, (*lab.Lab).Start},
		{"an engine hangs", (*lab.Lab).Pause, (*lab.Lab).Unpause},
		{"an engine is cut off", (*lab.Lab).Cut, (*lab.Lab).Reconnect},
	} {
		t.Run(f.name, func(t *testing.T) {
			if i > 0 {
				longtest.Only(t) // the usual run has these failures in test/virtualengine, with one manager
			}
			c.loseEngine(t, f.breaks, f.mends)
		})
	}
}

// loseEngine breaks n2 while containers are created on all engines.
func (c *cluster) loseEngine(t *testing.T, breaks, mends func(*lab.Lab, context.Context, ...string) error) {
	_, replicas := c.awaitAll(t)
	defer c.removeContainers(t)
	const victim = "n2"
	phoenixes := []string{c.containerName("phoenix0"), c.containerName("phoenix1")}
	ids := map[string]string{}
	for _, name := range phoenixes {
		ids[name] = replicas[0].startContainer(t, name, `"Cmd":["tiny","sleep"],"Env":["reschedule:on-node-failure","constraint:node==~`+victim+`"],"Volumes":{"/data":{}},"HostConfig":{"NetworkMode":"none"}`)
	}
	l := startLoad(t, c.containerName("engine"), c.managers...)
	replicas[0].waitForRequests(t, l)
	broken := time.Now()
	if err := breaks(c.Lab, t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	t.Logf("containers run elsewhere %s after the fault", labtest.Eventually(t, rescheduleTimeout, func() error {
		for _, m := range c.managers {
			for _, path := range []string{"/containers/json?limit=10", "/info"} {
				m.call(t, promptTimeout, http.MethodGet, path, "")
			}
		}
		return c.checkRunsOnce(t, victim, phoenixes)
	}).Round(time.Millisecond))
	quiet := time.Now()
	for _, m := range c.managers {
		t.Logf("%s: a create takes %s", m.name, l.servedAfter(t, quiet, m, grace).Round(time.Millisecond))
	}
	l.stop()
	if err := mends(c.Lab, t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	back := time.Now()
	for _, m := range c.managers {
		m.waitForEngines(t, machines, 20*time.Second)
	}
	t.Logf("it is healthy for all managers %s after its return", time.Since(back).Round(time.Millisecond))
	labtest.Eventually(t, 30*time.Second, func() error { return c.checkSuperseded(t, victim, ids) })
	t.Logf("duplicates are resolved %s after its return", time.Since(back).Round(time.Millisecond))
	made := l.finish()
	for _, one := range made {
		if took := one.ended.Sub(one.sent); took > detectionTimeout+promptTimeout {
			t.Errorf("%s after the fault: a client had to wait too long: %s", one.sent.Sub(broken).Round(time.Millisecond), one)
		}
	}
	c.checkContainers(t, made)
	for _, name := range phoenixes {
		labtest.Eventually(t, rescheduleTimeout, func() error {
			status, text, err := ask(t.Context(), replicas[0].socket, http.MethodGet, "/containers/"+name+"/json", "")
			var found struct{ State struct{ Running bool } }
			if err != nil || status != http.StatusOK || json.Unmarshal(text, &found) != nil || !found.State.Running {
				return fmt.Errorf("%s is shown as %d %s %v", name, status, text, err)
			}
			return nil
		})
	}
}

// takeOverFailedEngine tests a manager that starts after an engine has failed, and takes over
// from one that knows the engine.
func (c *cluster) takeOverFailedEngine(t *testing.T) {
	primary, replicas := c.awaitAll(t)
	heir := replicas[0]
	const victim, network = "n2", "lonely"
	defer c.removeContainers(t)
	c.onNetwork(t, victim, http.MethodPost, "/networks/create", `{"Name":"`+network+`"}`)
	defer func() {
		for _, m := range c.Lab.Machines() {
			c.onNetwork(t, m.Name, http.MethodDelete, "/networks/"+network, "")
		}
	}()
	defer c.removeContainers(t) // containers must be removed before their network
	labtest.Eventually(t, 30*time.Second, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		status, text, err := ask(ctx, primary.socket, http.MethodGet, "/networks/"+network, "")
		if err != nil || status != http.StatusOK {
			return fmt.Errorf("the network is not known: %d %s %v", status, text, err)
		}
		return nil
	})
	// It cannot be rescheduled before another engine has its network.
	primary.startContainer(t, c.containerName("stray"), `"Cmd":["tiny","sleep"],"Env":["reschedule:on-node-failure"],"HostConfig":{"NetworkMode":"`+network+`"}`)
	heir.Stop(t)
	if err := os.RemoveAll(heir.socket[:len(heir.socket)-len("sock")] + "state"); err != nil {
		t.Fatal(err)
	}
	if err := c.Lab.Kill(t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	primary.waitForEngines(t, machines-1, detectionTimeout)
	const learned = "received records of containers on unreachable engines"
	before := strings.Count(heir.Tail(1<<20), learned) // from earlier failures
	heir.Start(t)
	labtest.Eventually(t, detectionTimeout, func() error {
		if strings.Count(heir.Tail(1<<20), learned) == before {
			return fmt.Errorf("%s did not get the containers:\n%s", heir.name, heir.Tail(3000))
		}
		return nil
	})
	primary.kill(t)
	heir.waitForRole(t, "primary", ttl+grace)
	c.onNetwork(t, "n1", http.MethodPost, "/networks/create", `{"Name":"`+network+`"}`)
	t.Logf("it runs elsewhere after another %s", labtest.Eventually(t, 20*time.Second+rescheduleTimeout, func() error { return c.checkRunsOnce(t, victim, []string{c.containerName("stray")}) }).Round(time.Millisecond))
	primary.Start(t)
	if err := c.Lab.Start(t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	c.awaitAll(t)
}

// onNetwork sends a request about a network to an engine. The network may not exist.
func (c *cluster) onNetwork(t *testing.T, machine, method, path, body string) {
	t.Helper()
	for _, m := range c.Lab.Machines() {
		if m.Name != machine {
			continue
		}
		status, text, err := ask(context.Background(), strings.TrimPrefix(m.Host(), "unix://"), method, path, body)
		if err != nil || status >= 400 && status != http.StatusNotFound {
			t.Errorf("%s %s on %s: %d %s %v", method, path, machine, status, text, err)
		}
	}
}

// startContainer creates and starts a container.
func (m *manager) startContainer(t *testing.T, name, config string) (id string) {
	t.Helper()
	status, text := m.call(t, 20*time.Second, http.MethodPost, "/containers/create?name="+name,
		`{"Image":"`+image+`",`+config+`}`)
	var answer struct{ Id string }
	if err := json.Unmarshal([]byte(text), &answer); err != nil || status != http.StatusCreated {
		t.Fatalf("create %s: %d %s", name, status, text)
	}
	if status, text := m.call(t, 20*time.Second, http.MethodPost, "/containers/"+name+"/start", ""); status != http.StatusNoContent {
		t.Fatalf("start %s: %d %s", name, status, text)
	}
	return answer.Id
}

// checkRunsOnce checks that each container runs on exactly one of the remaining engines.
func (c *cluster) checkRunsOnce(t *testing.T, victim string, names []string) error {
	t.Helper()
	running := map[string][]string{}
	for _, one := range c.onEngines(t, victim) {
		if one.running {
			running[one.name] = append(running[one.name], one.engine)
		}
	}
	for _, name := range names {
		if len(running[name]) > 1 {
			t.Fatalf("%s runs on %v", name, running[name])
		}
		if len(running[name]) == 0 {
			return fmt.Errorf("%s does not run", name)
		}
	}
	return nil
}

// checkSuperseded checks that the containers of the recovered engine are stopped and renamed,
// because they may have data, and run elsewhere.
func (c *cluster) checkSuperseded(t *testing.T, victim string, ids map[string]string) error {
	t.Helper()
	seen := map[string]string{}
	for _, one := range c.onEngines(t) {
		for name, id := range ids {
			switch {
			case one.id == id:
				if want := name + "-superseded-" + id[:12]; one.running || one.name != want || one.engine != victim {
					return fmt.Errorf("the first %s is %+v, want %s", name, one, want)
				}
				seen[id] = one.engine
			case one.name == name && one.running:
				if other, twice := seen[name]; twice {
					t.Fatalf("%s runs on %s and %s", name, other, one.engine)
				}
				seen[name] = one.engine
			case strings.HasPrefix(one.name, name):
				return fmt.Errorf("there is %+v", one)
			}
		}
	}
	if len(seen) != 2*len(ids) {
		return fmt.Errorf("only these are there: %v", seen)
	}
	return nil
}
