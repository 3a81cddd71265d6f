//go:build linux

package virtualengine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/testing/longtest"
)

const (
	// detectionTimeout is the time limit for detecting an engine that does not answer:
	// three probes with their timeouts, and the interval before them.
	detectionTimeout = 45 * time.Second
	// recoveryTimeout is the time limit for using a recovered engine again.
	recoveryTimeout = 30 * time.Second
	// promptTimeout is the time limit of commands that must not wait for an engine
	// that does not answer: the manager would do so for ten seconds.
	promptTimeout = 9 * time.Second
)

// do applies an action to machines and fails the test on errors.
func (u *user) do(action func(*lab.Lab, context.Context, ...string) error, machines ...string) {
	u.t.Helper()
	if err := action(u.testEnv.lab, u.t.Context(), machines...); err != nil {
		u.t.Fatal(err)
	}
}

// TestFailure breaks two of three engines at once, each in another way, and
// checks that users of the third are not affected.
func TestFailure(t *testing.T) {
	type failure struct {
		name         string
		breaks       func(*lab.Lab, context.Context, ...string) error
		mends        func(*lab.Lab, context.Context, ...string) error
		stillRunning bool // what was running, after the return
	}
	hang := failure{"hangs", (*lab.Lab).Pause, (*lab.Lab).Unpause, true}
	kill := failure{"is killed", (*lab.Lab).Kill, (*lab.Lab).Start, false}
	crash := failure{"loses its power", (*lab.Lab).Crash, (*lab.Lab).Start, false}
	cut := failure{"is cut off", (*lab.Lab).Cut, (*lab.Lab).Reconnect, true}
	u := newUser(t)
	pairs := []map[string]failure{{"n2": hang, "n3": cut}}
	if longtest.Enabled() {
		pairs = append(pairs, map[string]failure{"n2": kill, "n3": crash})
	}
	for _, broken := range pairs {
		u.sub(fmt.Sprintf("n2 %s and n3 %s", broken["n2"].name, broken["n3"].name), func(u *user) {
			u.cleanUp()
			for _, node := range []string{"n1", "n2", "n3"} {
				u.run("--name", "on-"+node, "-e", "constraint:node=="+node, tiny, "tiny", "tick")
			}
			events := u.start("events", "--filter", "type=swarm", "--format", "{{.Action}} {{.Actor.Attributes}}")
			u.waitForListeners(1)
			logs, attached := u.start("logs", "-f", "on-n1"), u.start("attach", "on-n1")
			logs.expect("tick 2\n")
			attached.expect("tick ")
			for node, f := range broken {
				u.do(f.breaks, node)
			}
			caught := u.start("create", "--name", "caught", "-e", "constraint:node==n2", tiny)
			u.sub("docker ps always answers at once, and soon shows which hosts are down", func(u *user) {
				u.eventually(detectionTimeout, func() error {
					r := u.docker("ps", "-a", "--no-trunc", "--format", "{{.Names}} {{.Status}}")
					r.ok().wantWithin(promptTimeout)
					r.wantOutput("n1/on-n1 Up ", "n2/on-n2", "n3/on-n3")
					u.docker("exec", "on-n1", "tiny", "echo", "here").ok().wantStdout("here\n").wantWithin(promptTimeout)
					if !strings.Contains(r.stdout, "n2/on-n2 Host Down") || !strings.Contains(r.stdout, "n3/on-n3 Host Down") {
						return errors.New(r.String())
					}
					return nil
				})
			})
			u.sub("a pending create on a failed engine returns an error with the reason", func(u *user) {
				caught.wait().wantWithin(detectionTimeout).wantStatus(1).wantStderr("n2")
			})
			u.sub("docker info shows the state and the error", func(u *user) {
				r := u.docker("info").ok().wantWithin(promptTimeout)
				for node := range broken {
					rows := u.engine(node).rows
					if rows["Status"] != "Unhealthy" || rows["Error"] == "" {
						u.t.Errorf("%s is shown with %v", node, rows)
					}
					r.wantOutput("Error: " + rows["Error"])
				}
				equal(u.t, "status of n1", u.engine("n1").rows["Status"], "Healthy")
			})
			u.sub("commands to a container on a failed engine fail at once with the reason", func(u *user) {
				for _, node := range []string{"n2", "n3"} {
					for _, args := range [][]string{{"inspect", "--type", "container"}, {"logs"}, {"stop"}, {"start"}, {"rm", "-f"}, {"attach"}, {"top"}, {"wait"}, {"diff"}} {
						u.docker(append(args, "on-"+node)...).wantStatus(1).wantWithin(promptTimeout).wantStderr("unhealthy node " + node)
					}
					u.docker("exec", "on-"+node, "tiny").wantStatus(1).wantWithin(promptTimeout).wantStderr("unhealthy node " + node)
					u.docker("cp", "on-"+node+":/plain.txt", "-").wantStatus(1).wantWithin(promptTimeout).wantStderr("unhealthy node " + node)
				}
			})
			u.sub("everything else works without the failed engines", func(u *user) {
				for _, args := range [][]string{{"images"}, {"network", "ls"}, {"volume", "ls"}, {"version"}, {"stats", "--no-stream", "on-n1"}, {"events", "--since", "1", "--until", now()}} {
					u.docker(args...).ok().wantWithin(promptTimeout)
				}
				equal(u.t, "node", u.nodeOf(u.run("--name", "new", tiny, "tiny", "sleep")), "n1")
				u.docker("rm", "-f", "new").ok()
				for range 2 {
					equal(u.t, "node", u.create(), "n1")
				}
				u.docker("create", "-e", "constraint:node==n2", tiny).wantStatus(1).wantStderr(noNodeError, "1 node: ")
				u.docker("create", "--name", "on-n2", tiny).wantStatus(1).wantStderr("Conflict.")
			})
			u.sub("streams from other engines continue", func(u *user) {
				for _, b := range []*runningCommand{logs, attached} {
					b.expect("tick ", strings.Count(b.out.String(), "tick ")+5)
					b.running()
				}
			})
			for node, f := range broken {
				u.do(f.mends, node)
			}
			u.sub("everything works again after the recovery", func(u *user) {
				u.eventually(recoveryTimeout, func() error {
					for node, f := range broken {
						if s := u.engine(node).rows["Status"]; s != "Healthy" {
							return fmt.Errorf("%s is %s", node, s)
						}
						theirs := u.onEngine(node).output("ps", "-a", "--filter", "name=on-", "--format", "{{.Names}} {{.State}}")
						ours := u.output("ps", "-a", "--filter", "name=on-", "--filter", "node="+node,
							"--format", "{{.Names}} {{.State}}")
						if ours != theirs {
							return fmt.Errorf("docker ps says %s, the engine %s", ours, theirs)
						}
						if running := strings.HasSuffix(theirs, "running"); running != f.stillRunning {
							return fmt.Errorf("after it %s: %s", f.name, theirs)
						}
					}
					return nil
				})
				for node, f := range broken {
					if !f.stillRunning {
						u.docker("start", "on-"+node).ok()
					}
					u.docker("exec", "on-"+node, "tiny", "echo", "here").ok().wantStdout("here\n")
					equal(u.t, "node", u.create("-e", "constraint:node=="+node), node)
					equal(u.t, "error of "+node, u.engine(node).rows["Error"], "")
					events.expect("engine_disconnect map[node.addr:" + u.engine(node).addr)
					events.expect("engine_reconnect map[node.addr:" + u.engine(node).addr)
				}
			})
			u.sub("the manager has logged no fault", func(u *user) {
				if err := u.mgr.checkLog(); err != nil {
					u.t.Error(err)
				}
			})
		})
	}
}

func TestFailure_powerCutEndsPausedContainers(t *testing.T) {
	u := newUser(t)
	u.run("--name", "frozen", "-e", "constraint:node==n3", tiny, "tiny", "sleep")
	u.docker("pause", "frozen").ok()
	u.do((*lab.Lab).Crash, "n3")
	u.do((*lab.Lab).Start, "n3")
	u.eventually(detectionTimeout+recoveryTimeout, func() error {
		if s := u.docker("inspect", "-f", "{{.State.Status}}", "frozen").stdout; s != "exited\n" {
			return fmt.Errorf("it is %q", s)
		}
		return nil
	})
	u.docker("start", "frozen").ok()
	u.docker("exec", "frozen", "tiny", "echo", "thawed").ok().wantStdout("thawed\n")
}

// TestFailure_events compares the events that a listener at the manager gets
// from an engine with those that the engine itself sends.
func TestFailure_events(t *testing.T) {
	longtest.Only(t) // the usual run has TestEvents_resumeWithoutLossOrDuplicates
	u := newUser(t)
	local := u.onEngine("n2")
	u.sub("no event is lost or duplicated when the engine is restarted", func(u *user) {
		for i := range 3 {
			local.run("--name", fmt.Sprint("phoenix", i), "--restart", "always", tiny, "tiny", "sleep")
		}
		began := now()
		ours := u.start("events", "--filter", "node=n2", "--filter", "type=container", "--format", "{{json .}}")
		theirs := local.start("events", "--since", began, "--filter", "type=container", "--format", "{{json .}}")
		u.waitForListeners(1)
		for i := range 5 {
			local.docker("create", "--name", fmt.Sprint("before", i), tiny).ok()
		}
		theirs.expect("before4")
		u.do((*lab.Lab).Stop, "n2")
		theirs.wait()
		u.do((*lab.Lab).Start, "n2")
		local.docker("create", "--name", "after", tiny).ok()
		u.eventually(recoveryTimeout, func() error {
			if s := u.engine("n2").rows["Status"]; s != "Healthy" {
				return fmt.Errorf("n2 is %s", s)
			}
			return nil
		})
		ours.expect(`"name":"after"`)
		// The stop disconnected the first listener; the second one gets the
		// events since the engine's restart.
		want := readEvents(u.t, theirs.out.String())
		want = append(want, local.pastEvents(began, "--filter", "type=container")...)
		u.eventually(eventTime, func() error {
			got := eventTexts(readEvents(u.t, ours.out.String()))
			if w := eventTexts(want); !slices.Equal(sorted(got...), sorted(w...)) {
				return fmt.Errorf("skep sends %q,\nthe engine %q", got, w)
			}
			return nil
		})
	})
	u.sub("no event is lost or duplicated while the engine is disconnected", func(u *user) {
		began := now()
		ours := u.start("events", "--filter", "node=n2", "--filter", "type=container", "--format", "{{json .}}")
		u.waitForListeners(1)
		u.do((*lab.Lab).Cut, "n2")
		for i := range 20 {
			local.docker("create", "--name", fmt.Sprint("hidden", i), tiny).ok()
		}
		u.eventually(detectionTimeout, func() error {
			if s := u.engine("n2").rows["Status"]; s != "Unhealthy" {
				return fmt.Errorf("n2 is %s", s)
			}
			return nil
		})
		u.do((*lab.Lab).Reconnect, "n2")
		u.eventually(recoveryTimeout, func() error {
			got, want := eventTexts(readEvents(u.t, ours.out.String())), eventTexts(local.pastEvents(began, "--filter", "type=container"))
			equal(u.t, "events of the engine", len(want), 20)
			if !slices.Equal(got, want) {
				return fmt.Errorf("skep sends %q,\nthe engine %q", got, want)
			}
			return nil
		})
	})
}

// idFile returns the file in which a machine's engine keeps its ID, or the key
// from which Docker Engine 20.10 derives it.
func (u *user) idFile(machine string) string {
	dir := filepath.Join(u.testEnv.Dir, "lab", machine)
	if path := filepath.Join(dir, "data", "engine-id"); exists(path) {
		return path
	}
	return filepath.Join(dir, "etc-docker", "key.json")
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// changeID writes id to the file that idFile names; with nil, the engine
// generates a new ID.
func (u *user) changeID(machine string, id []byte) {
	u.t.Helper()
	u.do((*lab.Lab).Stop, machine)
	path := u.idFile(machine)
	err := os.Remove(path)
	if err == nil && id != nil {
		err = os.WriteFile(path, id, 0o600)
	}
	if err != nil {
		u.t.Fatal(err)
	}
	u.do((*lab.Lab).Start, machine)
}

func TestFailure_identity(t *testing.T) {
	longtest.Only(t) // the usual run has TestIdentity_ofAnotherEngineAtTheAddress
	u := newUser(t)
	u.run("--name", "keeper", "-e", "constraint:node==n3", "--restart", "always", tiny, "tiny", "sleep")
	u.run("--name", "other", "-e", "constraint:node==n1", tiny, "tiny", "sleep")
	u.sub("an engine that returns with a new ID is treated as a new engine, and used", func(u *user) {
		before := u.engine("n3").rows["ID"]
		u.changeID("n3", nil)
		u.eventually(recoveryTimeout, func() error {
			rows := u.engine("n3").rows
			if rows["Status"] != "Healthy" || rows["ID"] == before {
				return fmt.Errorf("n3 was %s and is %v", before, rows)
			}
			return nil
		})
		equal(u.t, "node", u.nodeOf("keeper"), "n3")
		equal(u.t, "ID of the node", u.inspect("{{.Node.ID}}", "keeper"), u.onEngine("n3").output("info", "-f", "{{.ID}}"))
		u.docker("exec", "keeper", "tiny", "echo", "here").ok().wantStdout("here\n")
		equal(u.t, "containers", len(u.names("-a")), 2)
	})
	u.sub("an engine with a duplicate ID is shown with an error, and not used", func(u *user) {
		id, err := os.ReadFile(u.idFile("n1"))
		if err != nil {
			u.t.Fatal(err)
		}
		u.t.Cleanup(func() {
			v := *u
			v.t = t // the sub-test's context is done
			v.changeID("n2", nil)
		})
		u.changeID("n2", id)
		u.eventually(recoveryTimeout, func() error {
			rows := u.engine("n2").rows
			if rows["Status"] != "Pending" || !strings.Contains(rows["Error"], "ID duplicated") {
				return fmt.Errorf("n2 is shown as %v", rows)
			}
			return nil
		})
		u.docker("info").ok().wantOutput("(unknown): 10.99.0.12:2375", "ID duplicated", "10.99.0.11:2375")
		u.docker("exec", "other", "tiny", "echo", "here").ok().wantStdout("here\n")
		for range 4 {
			if node := u.create(); node == "n2" {
				u.t.Error("a container is placed on n2")
			}
		}
	})
	u.sub("an engine with a corrected ID is used again", func(u *user) {
		u.eventually(recoveryTimeout+20*time.Second, func() error {
			if rows := u.engine("n2").rows; rows["Status"] != "Healthy" {
				return fmt.Errorf("n2 is shown as %v", rows)
			}
			return nil
		})
		equal(u.t, "node", u.create("-e", "constraint:node==n2"), "n2")
	})
}
