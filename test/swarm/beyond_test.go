//go:build linux

package swarm_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// gpus is a CDI file with two harmless devices that stand for GPUs.
const gpus = `{"cdiVersion": "0.6.0", "kind": "example.com/gpu", "devices": [
	{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/null"}]}},
	{"name": "1", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu1", "hostPath": "/dev/null"}]}}]}`

// TestBeyondDocker tests what services can do beyond Docker's.
func TestBeyondDocker(t *testing.T) {
	devices := t.TempDir()
	if err := os.WriteFile(filepath.Join(devices, "gpus.json"), []byte(gpus), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newClusterWith(t, 3, lab.Config{DockerdFlags: []string{"--cdi-spec-dir", devices}}, image)
	mgr, worker, stock := s.newNode(t, 1), s.newNode(t, 2), s.newStockNode(3)
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	worker.join(t, mgr, "worker")
	stock.join(t, mgr, "worker")
	w := serviceTest{testCluster: s, mgr: mgr, nodes: []*node{mgr, worker, stock}}
	w.runSteps(t, 0, []step{
		{"options of docker run", w.runOptions, false},
		{"mistakes in labels", w.labelMistakes, false},
		{"each task gets its own GPU", w.gpus, false},
		{"configs and secrets with new content", w.contents, false},
		{"start order", w.startOrder, false},
		{"a release waits for its migration", w.release, false},
		{"schedules, autoscaling and new nodes", w.lasting, false},
	})
}

func (w serviceTest) runOptions(t *testing.T, cli labtest.CLI) {
	w.docker(cli, "service", "create", "--label", "skep.run=--frob", image).wantError(t, "label skep.run: unknown option --frob")
	w.service(t, cli, "free", "--label", "skep.run=--shm-size 8m --pid host --device /dev/null:/dev/hole:rw --oom-score-adj 100", "--update-monitor", "1s", image, "tiny", "sleep")
	w.waitForTasks(t, "free", 1)
	const options = "{{.HostConfig.ShmSize}} {{.HostConfig.PidMode}} {{.HostConfig.OomScoreAdj}} {{.HostConfig.Devices}}"
	node, id := w.container(t, "free")
	node.docker("inspect", "--format", options, id).wantOutput(t, "8388608 host 100 [{/dev/null /dev/hole rw}]")

	w.docker(cli, "service", "update", "--detach=false", "--label-add", "skep.run=--shm-size 4m", "free").ok(t)
	node, id = w.container(t, "free")
	node.docker("inspect", "--format", options, id).wantOutput(t, "4194304  0 []")

	w.docker(cli, "service", "update", "--detach", "--constraint-add", "node.hostname==n3", "free").ok(t)
	eventually(t, func() error {
		r := w.mgr.docker("service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", "free")
		if !strings.Contains(r.out, "label skep.run not supported on 1 node") {
			return errors.New(r.String())
		}
		return nil
	})
}

func (w serviceTest) labelMistakes(t *testing.T, cli labtest.CLI) {
	wantWarning := func(r result, text string) {
		t.Helper()
		if r.code != 0 || !strings.Contains(r.out+r.err, text) {
			t.Errorf("no warning contains %q: %s", text, r)
		}
	}
	create := []string{"service", "create", "--detach", "--no-resolve-image", "--name", "typo", "--replicas", "0"}
	w.docker(cli, append(create, "--label", "skep.drain=soon", image)...).wantError(t, `1m30s, not "soon"`)
	wantWarning(w.docker(cli, append(create, "--label", "skep.shedule=@daily", image)...), "name is skep.schedule")
	wantWarning(w.docker(cli, "service", "update", "--detach", "--container-label-add", "skep.drain=5", "typo"),
		"it belongs on a service")
	w.docker(cli, "service", "rm", "typo").ok(t)

	w.docker(cli, "node", "update", "--label-add", "skep.engine=n3", "n3").wantError(t, "tcp://HOST:PORT")
	w.docker(cli, "node", "update", "--label-add", "skep.engin=n3:2375", "n3").ok(t)
	wantWarning(w.docker(cli, "info"), `Node n3: label "skep.engin" is unknown`)
	w.docker(cli, "node", "update", "--label-rm", "skep.engin", "n3").ok(t)
}

func (w serviceTest) gpus(t *testing.T, cli labtest.CLI) {
	if found := w.mgr.engine("info", "--format", "{{json .DiscoveredDevices}}"); !strings.Contains(found.out, "example.com/gpu=0") {
		t.Skipf("this engine does not report CDI devices: %s", found)
	}
	w.service(t, cli, "train", "--replicas", "5", "--label", "skep.run=--gpus 1", image, "tiny", "sleep")
	w.waitForRunning(t, "train", 4)
	var got []string
	for _, n := range w.nodes[:2] {
		ids, err := n.containers("unix://"+n.socket, "label=com.docker.swarm.service.name=train")
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range ids {
			for _, gpu := range []string{"0", "1"} {
				if n.docker("exec", id, "tiny", "cat", "/dev/gpu"+gpu).code == 0 {
					got = append(got, n.name+" "+gpu)
				}
			}
		}
	}
	slices.Sort(got)
	if want := []string{"n1 0", "n1 1", "n2 0", "n2 1"}; !slices.Equal(got, want) {
		t.Errorf("tasks have %q, want %q", got, want)
	}
	w.docker(cli, "service", "ps", "--no-trunc", "train").wantOutput(t, "insufficient resources on 3 nodes")
}

// contents deploys a stack again whose files have changed, and rolls it back. Each node has a task.
func (w serviceTest) contents(t *testing.T, cli labtest.CLI) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("stack.yml", `version: "3.8"
services:
  app:
    image: tiny:1
    command: tiny sleep
    configs: [{source: conf, target: /conf}]
    secrets: [pass]
    networks: [host]
    deploy: {mode: global, update_config: {parallelism: 0, monitor: 1s}, rollback_config: {parallelism: 0, monitor: 1s}}
configs: {conf: {file: ./conf}}
secrets: {pass: {file: ./pass}}
networks: {host: {external: true, name: host}}
`)
	deploy := func(conf, pass string) {
		t.Helper()
		write("conf", conf)
		write("pass", pass)
		w.docker(cli, "stack", "deploy", "--resolve-image", "never", "-c", filepath.Join(dir, "stack.yml"), "files").ok(t)
	}
	want := func(text string) {
		t.Helper()
		eventually(t, func() error {
			for _, n := range w.nodes {
				ids, err := n.containers("unix://"+n.socket, "status=running", "label=com.docker.swarm.service.name=files_app")
				if err != nil || len(ids) != 1 {
					return fmt.Errorf("%s has the containers %v (%v)", n.name, ids, err)
				}
				for _, file := range []string{"/conf", "/run/secrets/pass"} {
					if r := n.engine("exec", ids[0], "tiny", "cat", file); r.out != text {
						return fmt.Errorf("want %q in %s: %s", text, file, r)
					}
				}
			}
			return nil
		})
	}
	deploy("one", "one")
	t.Cleanup(func() {
		w.docker(cli, "stack", "rm", "files").ok(t)
		w.waitForRemoval(t, "com.docker.stack.namespace=files")
	})
	want("one")
	deploy("two", "two")
	want("two")
	w.docker(cli, "config", "ls", "--format", "{{.Name}}").wantOutput(t, "files_conf")
	w.docker(cli, "service", "rollback", "--detach", "files_app").ok(t)
	want("one")
}

func (w serviceTest) startOrder(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "api", "--label", "skep.after=db", image, "tiny", "sleep")
	waits := func(reason string) {
		t.Helper()
		eventually(t, func() error {
			r := w.mgr.docker("service", "ps", "--no-trunc", "--format", "{{.Error}}", "api")
			if !strings.Contains(r.out, reason) {
				return errors.New(r.String())
			}
			return nil
		})
	}
	waits("waits for service db, which does not exist")
	w.docker(cli, "service", "create", "--detach", "--name", "db", "--label", "skep.after=api", image).wantError(t, "the services would wait for each other: db after api after db")
	w.service(t, cli, "db", "--constraint", "node.labels.disk==ssd", image, "tiny", "sleep")
	waits("waits for service db, which has no healthy task")
	w.docker(cli, "node", "update", "--label-add", "disk=ssd", "n1").ok(t)
	w.waitForTasks(t, "api", 1)
}

// lasting tests what takes its time, all at once.
func (w serviceTest) lasting(t *testing.T, cli labtest.CLI) {
	longtest.Only(t) // the usual run has the unit tests of each, in virtual time
	w.docker(cli, "node", "update", "--availability", "drain", "n2").ok(t)
	w.service(t, cli, "spread", "--replicas", "4", "--constraint", "node.hostname!=n3", "--label", "skep.rebalance=2", image, "tiny", "sleep")
	w.service(t, cli, "grown", "--constraint", "node.hostname!=n3", "--limit-memory", "64m", "--label", "skep.autoscale=1-2 memory=1%", image, "tiny", "sleep")
	w.service(t, cli, "often", "--mode", "replicated-job", "--label", "skep.schedule=@every 2s", image, "tiny", "echo", "done")
	w.waitForTasks(t, "spread", 4)
	w.docker(cli, "node", "update", "--availability", "active", "n2").ok(t)

	eventually(t, func() error {
		r := w.mgr.docker("service", "ps", "--format", "{{.CurrentState}}", "often")
		if strings.Count(r.out, "Complete") < 3 {
			return errors.New(r.String())
		}
		return nil
	})
	eventually(t, func() error {
		if states, err := w.taskStates("spread"); err != nil || !balanced(states) {
			return fmt.Errorf("want two tasks on n1 and on n2: %v (%v)", states, err)
		}
		return nil
	})
	w.waitForTasks(t, "grown", 2)
	w.docker(cli, "service", "inspect", "--format", "{{.UpdateStatus.Message}}", "grown").wantOutput(t, "scaled from 1 to 2 replicas: tasks use", "of their memory")
	w.docker(cli, "service", "update", "--detach", "--replicas", "1", "grown").ok(t)
	w.waitForTasks(t, "grown", 2)
}

func balanced(states map[string]string) bool {
	on := map[string]int{}
	for _, s := range states {
		on[s]++
	}
	return len(states) == 4 && on["running n1"] == 2 && on["running n2"] == 2
}

// waitForRunning waits until that many tasks of a service run, whatever the others do.
func (w serviceTest) waitForRunning(t *testing.T, service string, number int) {
	t.Helper()
	eventually(t, func() error {
		states, err := w.taskStates(service)
		running := 0
		for _, s := range states {
			if strings.HasPrefix(s, "running ") {
				running++
			}
		}
		if err == nil && running != number {
			err = fmt.Errorf("want %d tasks of %s to run: %v", number, service, states)
		}
		return err
	})
}
