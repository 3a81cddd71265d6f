//go:build linux

package takeover_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// TestTakeover moves the managers of a locked swarm from Docker Engines to skep, back, and to skep
// again, while users change the swarm and a client sends requests to its services.
func TestTakeover(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	s.DockerAt(t, s.Nodes[0].Host(), "stack", "deploy", "--resolve-image=never", "-c", "testdata/stack.yml", "shop")
	before := s.waitForTasks(t, 4)
	requests := s.startRequests(t)
	writes := s.startWriting()

	for _, way := range []struct{ name, back string }{{"there", ""}, {"back", "--back"}, {"there again", ""}} {
		t.Run(way.name, func(t *testing.T) {
			writes.preferSkep.Store(way.back == "")
			s.takeover(t, way.back)
			for _, n := range s.Nodes {
				if manages := s.DockerAt(t, n.Host(), "info", "--format", "{{.Swarm.ControlAvailable}}"); manages != fmt.Sprint(way.back != "") {
					t.Errorf("the engine of %s is a manager: %s", n.Name, manages)
				}
			}
			if now := s.tasks(t); !maps.Equal(now, before) {
				t.Errorf("containers were\n%v\nand are\n%v", before, now)
			}
			// Tasks that are created now must find those that were there before.
			host := s.Nodes[1].DaemonHost
			if way.back != "" {
				host = s.Nodes[1].Host()
			}
			s.scale(t, host, "shop_client=2")
			s.waitForTasks(t, 5)
			s.scale(t, host, "shop_client=1")
			before = s.waitForTasks(t, 4)
		})
		if t.Failed() {
			break
		}
	}
	requests.check(t)
	writes.check(t, s.Nodes[0].DaemonHost)
}

// scale repeats docker service scale until it succeeds: on a busy machine, leaders change by themselves.
func (s *swarm) scale(t *testing.T, host, replicas string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := s.CLI.Output(host, s.Dir, "service", "scale", "--detach", replicas)
		return err
	})
}

// takeover runs skep takeover on all machines at the same time.
func (s *swarm) takeover(t *testing.T, flags ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, n := range s.Nodes {
		all.Go(func() {
			args := append([]string{"takeover", "--host", n.DaemonHost}, strings.Fields(strings.Join(flags, " "))...)
			out, err := s.Lab.Command(ctx, n.Name, labtest.Binary(t), args...).CombinedOutput()
			if err != nil {
				t.Errorf("skep takeover on %s: %v", n.Name, err)
			}
			t.Logf("%s:\n%s", n.Name, out)
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// tasks returns when each running task's container was started, by container ID.
func (s *swarm) tasks(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, n := range s.Nodes {
		var listed []struct{ ID string }
		if err := labtest.Get(n.Host(), "/containers/json", &listed); err != nil {
			t.Fatal(err)
		}
		for _, l := range listed {
			var found struct{ State struct{ StartedAt string } }
			if err := labtest.Get(n.Host(), "/containers/"+l.ID+"/json", &found); err == nil {
				all[l.ID] = found.State.StartedAt
			}
		}
	}
	return all
}

func (s *swarm) waitForTasks(t *testing.T, n int) map[string]string {
	t.Helper()
	var all map[string]string
	labtest.Eventually(t, waitTimeout, func() error {
		if all = s.tasks(t); len(all) != n {
			return fmt.Errorf("%d tasks run, want %d", len(all), n)
		}
		return nil
	})
	return all
}

// requests is a client in a network of the swarm.
type requests struct {
	stop   func() error
	output *bytes.Buffer
}

// startRequests lets a task ask the tasks of another service, until it is stopped.
func (s *swarm) startRequests(t *testing.T) *requests {
	t.Helper()
	for _, n := range s.Nodes {
		id := s.DockerAt(t, n.Host(), "ps", "-q", "--filter", "name=shop_client")
		if id == "" {
			continue
		}
		r := &requests{output: &bytes.Buffer{}}
		load := s.CLI.Command(context.Background(), n.Host(), s.Dir, "exec", "-i", id, "tiny", "load", "5", "http://tasks.web/")
		load.Stdout, load.Stderr = r.output, r.output
		in, err := load.StdinPipe()
		if err == nil {
			err = load.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		r.stop = sync.OnceValue(func() error { return errors.Join(in.Close(), load.Wait()) })
		t.Cleanup(func() { _ = r.stop() })
		return r
	}
	t.Fatal("no machine has the client")
	return nil
}

func (r *requests) check(t *testing.T) {
	t.Helper()
	err := r.stop()
	var sent, failed int
	if _, scanErr := fmt.Sscanf(r.output.String(), "asking\n%d asked, %d failed", &sent, &failed); err != nil || scanErr != nil || sent == 0 || failed > 0 {
		t.Errorf("requests failed: %v\n%s", err, r.output)
	}
	t.Log(r.output)
}
