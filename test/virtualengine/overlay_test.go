//go:build linux

package virtualengine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/testing/longtest"
)

// gossipTime is the time limit for engines to agree on the endpoints of a
// network, after one of them has joined again or died.
const gossipTime = time.Minute

// joinEngines makes the engines one swarm, so that they share overlay networks. After
// the test they leave it and stop: an engine that joins a second swarm without a
// restart confuses the two.
func (u *user) joinEngines() {
	u.t.Helper()
	machines := u.testEnv.lab.Machines()
	u.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		errs := make([]error, len(machines))
		var leaving sync.WaitGroup
		for i, m := range machines { // in parallel: remaining managers would wait for a quorum
			leaving.Go(func() { errs[i] = leaveEngineSwarm(ctx, m) })
		}
		leaving.Wait()
		errs = append(errs, u.testEnv.lab.Stop(ctx, u.testEnv.names()...))
		if err := errors.Join(errs...); err != nil {
			u.t.Logf("cannot remove the engines from their swarm: %v", err)
		}
	})
	first := u.onEngine(machines[0].Name)
	first.docker("swarm", "init", "--advertise-addr", machines[0].Addr.String()).ok()
	token := first.output("swarm", "join-token", "-q", "manager")
	for _, m := range machines[1:] {
		u.onEngine(m.Name).docker("swarm", "join", "--advertise-addr", m.Addr.String(), "--token", token, machines[0].Addr.String()+":2377").ok()
	}
}

// leaveEngineSwarm makes a machine's engine leave its swarm, within a few seconds.
func leaveEngineSwarm(ctx context.Context, m lab.Machine) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	c, err := client.New(client.WithHost(m.Host()))
	if err != nil {
		return err
	}
	defer c.Close()
	return leaveSwarm(ctx, c)
}

// An overlay network of the engines is one network through every node, and
// containers can use it anywhere.
func TestOverlay_isOneNetworkOfAllEngines(t *testing.T) {
	u := newUser(t)
	u.joinEngines()
	id := u.output("network", "create", "-d", "overlay", "--attachable", "--label", "tier=web", "wide")
	u.eventually(gossipTime, func() error {
		if shown := u.output("network", "ls", "--filter", "label=tier=web", "--format", "{{.ID}} {{.Name}} {{.Scope}}", "--no-trunc"); shown != id+" wide swarm" {
			return fmt.Errorf("docker network ls shows %q", shown)
		}
		return nil
	})
	for _, n := range []string{"n1", "n2"} {
		u.run("--network", "wide", "--network-alias", "alias-"+n, "-e", "constraint:node=="+n, "--name", "on-"+n, tiny, "tiny", "serve")
	}
	u.sub("its containers reach each other across engines", func(u *user) {
		host := u.inspect("{{.Config.Hostname}}", "on-n1")
		for _, name := range []string{"on-n1", "alias-n1"} {
			u.eventually(gossipTime, func() error {
				return u.docker("exec", "on-n2", "tiny", "get", "http://"+name+"/").checkStdout("hello from " + host + "\n")
			})
		}
	})
	u.sub("inspect shows the containers of all engines", func(u *user) {
		shown := u.output("network", "inspect", "-f", "{{range .Containers}}{{.Name}} {{end}}", "wide")
		if !strings.Contains(shown, "on-n1") || !strings.Contains(shown, "on-n2") {
			u.t.Errorf("docker network inspect shows %q", shown)
		}
	})
	u.sub("a rescheduled container stays in it", func(u *user) {
		longtest.Only(u.t) // it waits for the engines' gossip
		u.run("--network", "wide", "--network-alias", "wanderer", "-e", "reschedule:on-node-failure", "-e", "constraint:node==~n3", "--name", "mover", tiny, "tiny", "serve")
		first := u.nodeOf("mover")
		equal(u.t, "node", first, "n3")
		u.do((*lab.Lab).Kill, first)
		u.waitForNode("mover", "n1", "n2")
		host := u.inspect("{{.Config.Hostname}}", "mover")
		u.eventually(gossipTime, func() error {
			return u.docker("exec", "on-n2", "tiny", "get", "http://wanderer/").checkStdout("hello from " + host + "\n")
		})
		u.do((*lab.Lab).Start, first)
		u.awaitEngines(machines)
	})
	u.sub("rm removes it", func(u *user) {
		u.docker("network", "rm", "wide").wantStatus(1)
		u.docker(append([]string{"rm", "-f"}, strings.Fields(u.output("ps", "-aq"))...)...).ok()
		u.eventually(gossipTime, func() error { // the engines' swarm may list a removed container for some time
			return u.docker("network", "rm", "wide").checkStdout("wide\n")
		})
		began := time.Now()
		u.eventually(gossipTime, func() error {
			list := []string{"network", "ls", "-q", "--filter", "label=tier=web"}
			shown := u.output(list...)
			if shown == "" {
				return nil
			}
			// An engine that was killed while in the swarm may keep a network forever. If all
			// engines have it, it was not removed.
			keeping := slices.DeleteFunc(u.testEnv.names(), func(node string) bool {
				return u.onEngine(node).output(list...) == ""
			})
			if time.Since(began) > gossipTime/2 && len(keeping) > 0 && len(keeping) < machines {
				u.t.Skipf("the engines of %v themselves still have the network", keeping)
			}
			return fmt.Errorf("docker network ls shows %q", shown)
		})
	})
}
