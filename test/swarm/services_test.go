//go:build linux

package swarm_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// The image of the tasks, under two names; it contains the program tiny.
const (
	image   = "tiny:1"
	another = "tiny:2"
)

// TestJourney_services tests services with the stock command lines, on skep's own
// agents. Commands are sent to a manager that is not the leader.
func TestJourney_services(t *testing.T) {
	s := newCluster(t, 2, image, another)
	s.Unconfine()
	leader, mgr := s.newNode(t, 1), s.newNode(t, 2)
	leader.docker("run", "-d", image, "tiny", "sleep").ok(t)
	leader.initialize(t)
	mgr.join(t, leader, "manager")
	w := serviceTest{testCluster: s, mgr: mgr, nodes: []*node{leader, mgr}}
	w.runSteps(t, 1, w.steps())
	t.Run("a stack that is deployed again restarts nothing", w.redeploy)
	t.Run("programs for swarms work in tasks", w.programs)
}

// TestServicesOnStockEngines runs the same steps on stock engines that have
// joined a manager of skep. What only managers decide is left to the long run.
func TestServicesOnStockEngines(t *testing.T) {
	s := newCluster(t, 2, image, another)
	// The first machine has a manager that runs no tasks, and a stock engine
	// that joins the swarm by itself.
	mgr, workers := s.newNode(t, 1), []*node{s.newStockNode(1), s.newStockNode(2)}
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr, "--availability", "drain").ok(t)
	for _, n := range workers {
		n.join(t, mgr, "worker")
	}
	w := serviceTest{testCluster: s, mgr: mgr, nodes: workers}
	w.runSteps(t, 0, slices.DeleteFunc(w.steps(), func(s step) bool { return s.byManagers && !longtest.Enabled() }))
	t.Run("a network", w.network)
}

// serviceTest tests services on one swarm, through one of its managers.
type serviceTest struct {
	*testCluster
	mgr   *node
	nodes []*node // those that can run tasks
}

type step struct {
	name       string
	do         func(*testing.T, labtest.CLI)
	byManagers bool // tests decisions of managers, whatever the agents are
}

// runSteps runs the steps in order. Each step uses the next of the command lines,
// beginning with number first; in the long run each step uses all of them.
func (w serviceTest) runSteps(t *testing.T, first int, steps []step) {
	for i, step := range steps {
		clis := w.clis
		if !longtest.Enabled() {
			turn := (first + i) % len(clis)
			clis = clis[turn : turn+1]
		}
		for _, cli := range clis {
			if !t.Run(cli.Version+": "+step.name, func(t *testing.T) { step.do(t, cli) }) {
				return // later steps depend on this one
			}
		}
	}
}

func (w serviceTest) steps() []step {
	return []step{
		{"create, inspect, scale", w.create, false},
		{"secrets, configs, mounts and limits of a container", w.containerConfig, false},
		{"update and roll back", w.update, true},
		{"a failed update is rolled back automatically", w.badUpdate, false},
		{"restart policy", w.restarts, true},
		{"global services", w.global, true},
		{"jobs", w.jobs, false},
		{"logs", w.logs, false},
		{"stack", w.stack, false},
		{"tasks that cannot be scheduled report the reason", w.unschedulable, true},
	}
}

func (w serviceTest) docker(cli labtest.CLI, args ...string) result {
	return w.mgr.dockerWith(cli, "", args...)
}

// service creates a service without progress output, and removes it when the
// test ends.
func (w serviceTest) service(t *testing.T, cli labtest.CLI, name string, args ...string) {
	t.Helper()
	w.docker(cli, append([]string{"service", "create", "--detach", "--no-resolve-image", "--name", name}, args...)...).ok(t)
	t.Cleanup(func() { w.removeService(t, cli, name) })
}

// removeService removes a service and waits until no node has a container of it.
func (w serviceTest) removeService(t *testing.T, cli labtest.CLI, name string) {
	t.Helper()
	w.docker(cli, "service", "rm", name).wantOutput(t, name)
	w.waitForRemoval(t, "com.docker.swarm.service.name="+name)
}

func (w serviceTest) waitForRemoval(t *testing.T, label string) {
	t.Helper()
	for _, n := range w.nodes {
		eventually(t, func() error {
			left, err := n.containers(n.host, "label="+label)
			if err == nil && len(left) > 0 {
				err = fmt.Errorf("%s still has containers of %s: %v", n.name, label, left)
			}
			return err
		})
	}
}

// containers returns the IDs of all containers, also stopped ones, that match
// the filters on a node or its engine.
func (n *node) containers(host string, filters ...string) ([]string, error) {
	var list []struct{ ID string }
	err := labtest.Get(host, "/containers/json?all=1&"+labtest.Filters(filters...), &list)
	var ids []string
	for _, c := range list {
		ids = append(ids, c.ID)
	}
	return ids, err
}

// taskStates returns "STATE NODE" for the tasks of a service that should run, by
// task name.
func (w serviceTest) taskStates(service string) (map[string]string, error) {
	tasks, err := labtest.Tasks(w.mgr.host, service)
	states := map[string]string{}
	for _, task := range tasks {
		states[task.Name] = task.State + " " + task.Node
	}
	return states, err
}

// waitForTasks waits until exactly the given number of tasks of a service run, and
// returns their number per node.
func (w serviceTest) waitForTasks(t *testing.T, name string, number int) map[string]int {
	t.Helper()
	var on map[string]int
	eventually(t, func() error {
		states, err := w.taskStates(name)
		if err != nil {
			return err
		}
		on = map[string]int{}
		for _, s := range states {
			state, node, _ := strings.Cut(s, " ")
			if state != "running" {
				return fmt.Errorf("want %d tasks of %s to run: %v", number, name, states)
			}
			on[node]++
		}
		if len(states) != number {
			return fmt.Errorf("want %d tasks of %s: %v", number, name, states)
		}
		return nil
	})
	return on
}

func (w serviceTest) create(t *testing.T, cli labtest.CLI) {
	r := w.docker(cli, "service", "create", "--detach=false", "--no-resolve-image", "--name", "web", "--replicas", "2", "--update-monitor", "1s", "--label", "tier=front", image, "tiny", "sleep")
	t.Cleanup(func() { w.removeService(t, cli, "web") })
	r.wantOutput(t, "overall progress: 2 out of 2 tasks", "onverged")
	w.docker(cli, "service", "create", "--detach", "--name", "web", image).wantError(t, "name conflicts with an existing object: service web already exists")
	w.docker(cli, "service", "ls").wantOutput(t, "web", "replicated", "2/2", image)
	w.docker(cli, "service", "ps", "web").wantOutput(t, "web.1", "web.2", "Running")
	w.docker(cli, "service", "inspect", "--pretty", "web").wantOutput(t, "Name:\t\tweb", "tier=front", "Replicas:\t2", "Image:\t\t"+image)
	w.docker(cli, "service", "inspect", "nope").wantError(t, "no such service: nope")

	w.docker(cli, "service", "scale", "--detach=false", "web=3").wantOutput(t, "web scaled to 3")
	if on := w.waitForTasks(t, "web", 3); len(on) != len(w.nodes) {
		t.Errorf("the tasks are not spread: %v", on)
	}
	w.docker(cli, "service", "update", "--detach", "--replicas", "1", "web").ok(t)
	w.waitForTasks(t, "web", 1)
	w.docker(cli, "service", "scale", "--detach", "web=0").ok(t)
	w.waitForTasks(t, "web", 0)
	w.waitForRemoval(t, "com.docker.swarm.service.name=web")
}

func (w serviceTest) containerConfig(t *testing.T, cli labtest.CLI) {
	w.mgr.dockerWith(cli, "hush", "secret", "create", "pass", "-").ok(t)
	w.mgr.dockerWith(cli, "loud", "config", "create", "conf", "-").ok(t)
	t.Cleanup(func() {
		w.docker(cli, "secret", "rm", "pass").ok(t)
		w.docker(cli, "config", "rm", "conf").ok(t)
	})
	w.service(t, cli, "full",
		"--secret", "source=pass,target=word,mode=0440", "--config", "source=conf,target=/etc/app.conf",
		"--env", "WHO={{.Service.Name}}.{{.Task.Slot}}", "--hostname", "host-{{.Node.Hostname}}", "--workdir", "/tmp",
		"--mount", "type=tmpfs,destination=/scratch", "--mount", "type=volume,source=data,destination=/data",
		"--limit-memory", "64m", "--reserve-memory", "16m", "--limit-cpu", "0.5", "--stop-grace-period", "3s",
		"--container-label", "of=us", "--init", "--cap-drop", "NET_RAW",
		image, "tiny", "sleep")
	w.waitForTasks(t, "full", 1)
	node, id := w.container(t, "full")
	for _, c := range []struct {
		want string
		args []string
	}{
		{"hush", []string{"tiny", "cat", "/run/secrets/word"}},
		{"loud", []string{"tiny", "cat", "/etc/app.conf"}},
		{"WHO=full.1", []string{"tiny", "env"}},
	} {
		node.docker(append([]string{"exec", id}, c.args...)...).wantOutput(t, c.want)
	}
	node.docker("inspect", "--format", "{{.Name}} {{.Config.Hostname}} {{.Config.WorkingDir}} {{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{.HostConfig.Init}} {{.HostConfig.CapDrop}} {{index .Config.Labels \"of\"}} {{index .Config.Labels \"com.docker.swarm.task.name\"}}", id).
		wantOutput(t, "/full.1.", "host-"+node.name, "/tmp", "67108864 500000000 true", "NET_RAW", "us", "full.1.")
	w.docker(cli, "secret", "rm", "pass").wantError(t, "is in use by the following service: full")
	node.docker("volume", "inspect", "data").ok(t)
}

// container returns the only container of a service and its node.
func (w serviceTest) container(t *testing.T, service string) (*node, string) {
	t.Helper()
	for _, n := range w.nodes {
		ids, err := n.containers("unix://"+n.socket, "status=running", "label=com.docker.swarm.service.name="+service)
		if err != nil {
			t.Fatal(err)
		}
		if len(ids) > 0 {
			return n, ids[0]
		}
	}
	t.Fatalf("no node has a container of %s", service)
	return nil, ""
}

func (w serviceTest) update(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "app", "--replicas", "2", "--update-parallelism", "1", "--update-monitor", "1s", "--rollback-monitor", "1s", image, "tiny", "sleep")
	w.waitForTasks(t, "app", 2)
	images := func(want string) {
		t.Helper()
		if got := w.mgr.docker("service", "ps", "--filter", "desired-state=running", "--format", "{{.Image}}", "app").ok(t); got != strings.TrimSpace(strings.Repeat(want+"\n", 2)) {
			t.Errorf("tasks run %q, want %s", got, want)
		}
	}
	w.docker(cli, "service", "update", "--detach=false", "--no-resolve-image", "--image", another, "--env-add", "A=b", "app").wantOutput(t, "overall progress: 2 out of 2 tasks")
	images(another)
	w.docker(cli, "service", "inspect", "--format", "{{.UpdateStatus.State}}", "app").wantOutput(t, "completed")
	w.docker(cli, "service", "ps", "app").wantOutput(t, "\\_ app.1", "Shutdown")
	w.docker(cli, "service", "rollback", "--detach=false", "app").wantOutput(t, "rollback")
	images(image)
	w.docker(cli, "service", "update", "--detach=false", "--force", "--update-order", "start-first", "app").ok(t)
	w.waitForTasks(t, "app", 2)
}

func (w serviceTest) badUpdate(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "app", "--replicas", "2", "--update-failure-action", "rollback", "--update-monitor", "30s", "--rollback-monitor", "1s", "--restart-delay", "100ms", image, "tiny", "sleep")
	w.waitForTasks(t, "app", 2)
	w.docker(cli, "service", "update", "--detach", "--args", "tiny exit 3", "app").ok(t)
	eventually(t, func() error {
		r := w.mgr.docker("service", "inspect", "--format", "{{.UpdateStatus.State}}", "app")
		if r.out != "rollback_completed" {
			return errors.New(r.String())
		}
		return nil
	})
	w.waitForTasks(t, "app", 2)
	w.docker(cli, "service", "ps", "--no-trunc", "app").wantOutput(t, "task: non-zero exit (3)")
	w.docker(cli, "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Args}}", "app").wantOutput(t, "tiny sleep")
}

func (w serviceTest) restarts(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "flaky", "--restart-delay", "0s", "--restart-max-attempts", "2", "--restart-condition", "on-failure", image, "tiny", "exit", "7")
	eventually(t, func() error {
		r := w.mgr.docker("service", "ps", "--format", "{{.CurrentState}}", "flaky")
		if n := strings.Count(r.out, "Failed"); n != 3 {
			return fmt.Errorf("%d tasks failed, want 3\n%s", n, r)
		}
		return r.asError()
	})
	w.service(t, cli, "steady", "--restart-delay", "0s", image, "tiny", "sleep")
	w.waitForTasks(t, "steady", 1)
	node, id := w.container(t, "steady")
	node.docker("kill", id).ok(t)
	eventually(t, func() error {
		r := node.docker("inspect", "--format", "{{.State.Running}}", id)
		if r.out == "true" {
			return errors.New(r.String())
		}
		if states, err := w.taskStates("steady"); err != nil || len(states) != 1 {
			return fmt.Errorf("%v %w", states, err)
		}
		return nil
	})
	w.waitForTasks(t, "steady", 1)
}

func (w serviceTest) global(t *testing.T, cli labtest.CLI) {
	last := w.nodes[len(w.nodes)-1]
	w.docker(cli, "node", "update", "--label-add", "disk=ssd", last.name).ok(t)
	w.service(t, cli, "each", "--mode", "global", image, "tiny", "sleep")
	w.waitForTasks(t, "each", len(w.nodes))
	w.docker(cli, "node", "update", "--availability", "drain", last.name).ok(t)
	if on := w.waitForTasks(t, "each", len(w.nodes)-1); on[last.name] != 0 {
		t.Errorf("a drained node has tasks: %v", on)
	}
	w.docker(cli, "node", "update", "--availability", "active", last.name).ok(t)
	w.waitForTasks(t, "each", len(w.nodes))
	w.docker(cli, "service", "update", "--detach", "--constraint-add", "node.labels.disk==ssd", "each").ok(t)
	if on := w.waitForTasks(t, "each", 1); on[last.name] != 1 {
		t.Errorf("the task is not where the constraint wants it: %v", on)
	}
}

func (w serviceTest) jobs(t *testing.T, cli labtest.CLI) {
	w.docker(cli, "service", "create", "--detach=false", "--no-resolve-image", "--name", "job", "--mode", "replicated-job", "--replicas", "3", "--max-concurrent", "2", image, "tiny", "echo", "done").
		wantOutput(t, "job complete")
	t.Cleanup(func() { w.removeService(t, cli, "job") })
	w.docker(cli, "service", "ls", "--filter", "name=job").wantOutput(t, "replicated job", "(3/3 completed)")
}

func (w serviceTest) logs(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "talk", "--replicas", "2", image, "tiny", "spam", "20")
	eventually(t, func() error {
		r := w.docker(cli, "service", "logs", "--raw", "talk")
		if lines := strings.Count(r.out, "\n") + strings.Count(r.err, "\n") + 2; lines < 40 {
			return fmt.Errorf("%d lines: %s", lines, r)
		}
		return r.asError()
	})
	last := w.docker(cli, "service", "logs", "--tail", "1", "--timestamps", "talk")
	last.out += "\n" + last.err // every tenth line is an error
	last.wantOutput(t, "talk.1.", "talk.2.", "@n", "|")
	w.service(t, cli, "clock", image, "tiny", "tick", "100ms")
	w.waitForTasks(t, "clock", 1)
	follow := w.mgr.follow(t, cli, "service", "logs", "--follow", "clock")
	for range 3 {
		follow.next(t)
	}
}

func (w serviceTest) stack(t *testing.T, cli labtest.CLI) {
	file := filepath.Join(w.Dir, "stack-"+cli.Version+".yml")
	secret := filepath.Join(w.Dir, "secret")
	for path, text := range map[string]string{secret: "hush", file: fmt.Sprintf(`version: "3.8"
services:
  web:
    image: %[1]s
    command: tiny serve :80
    networks: [front]
    secrets: [pass]
    deploy: {replicas: 2, endpoint_mode: dnsrr, placement: {constraints: ["node.hostname==%[2]s"]}}
  ask:
    image: %[1]s
    command: tiny sleep
    networks: [front]
    deploy: {placement: {constraints: ["node.hostname==%[2]s"]}}
networks: {front: {}}
secrets: {pass: {file: %[3]s}}
`, image, w.nodes[0].name, secret)} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	deploy := []string{"stack", "deploy", "--resolve-image", "never", "-c", file, "shop"}
	w.docker(cli, deploy...).wantOutput(t, "Creating network shop_front", "Creating secret shop_pass", "Creating service shop_web")
	w.waitForTasks(t, "shop_web", 2)
	w.waitForTasks(t, "shop_ask", 1)
	w.docker(cli, "stack", "ls").wantOutput(t, "shop", "2")
	w.docker(cli, "stack", "services", "shop").wantOutput(t, "shop_web", "2/2")
	w.docker(cli, "stack", "ps", "shop").wantOutput(t, "shop_web.1", "shop_ask.1", "Running")
	w.docker(cli, "network", "ls").wantOutput(t, "shop_front", "overlay", "swarm")
	_, id := w.container(t, "shop_ask")
	for _, name := range []string{"web", "tasks.web", "shop_web"} {
		eventually(t, func() error { return w.nodes[0].docker("exec", id, "tiny", "get", "http://"+name+"/").asError() })
	}
	w.docker(cli, deploy...).wantOutput(t, "Updating service shop_web")
	w.waitForTasks(t, "shop_web", 2)

	w.docker(cli, "stack", "rm", "shop").ok(t)
	w.waitForRemoval(t, "com.docker.stack.namespace=shop")
	eventually(t, func() error {
		for _, kind := range []string{"network", "secret", "service"} {
			if r := w.docker(cli, kind, "ls", "-q", "--filter", "label=com.docker.stack.namespace=shop"); r.out != "" {
				return errors.New(r.String())
			}
		}
		return nil
	})
}

func (w serviceTest) unschedulable(t *testing.T, cli labtest.CLI) {
	w.service(t, cli, "moon", "--constraint", "node.labels.planet==moon", image, "tiny", "sleep")
	w.service(t, cli, "huge", "--reserve-memory", "9000g", image, "tiny", "sleep")
	for name, want := range map[string]string{
		"moon": "no suitable node (scheduling constraints not satisfied on " + strconv.Itoa(len(w.nodes)) + " nodes",
		"huge": "no suitable node (insufficient resources on " + strconv.Itoa(len(w.nodes)) + " nodes",
	} {
		eventually(t, func() error {
			r := w.docker(cli, "service", "ps", "--no-trunc", name)
			if !strings.Contains(r.out, "Pending") || !strings.Contains(r.out, want) {
				return fmt.Errorf("want %q:\n%s", want, r)
			}
			return nil
		})
	}
	last := w.nodes[len(w.nodes)-1]
	w.docker(cli, "node", "update", "--label-add", "planet=moon", last.name).ok(t)
	w.waitForTasks(t, "moon", 1)
	w.docker(cli, "node", "update", "--label-rm", "planet", last.name).ok(t)
}

// initialize creates a swarm. The machine's existing containers must be visible
// at once, also to programs that are faster than a command line.
func (n *node) initialize(t *testing.T) {
	t.Helper()
	api, err := client.New(client.WithHost(n.host))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if _, err := api.SwarmInit(t.Context(), client.SwarmInitOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: n.addr}); err != nil {
		t.Fatal(err)
	}
	if all, err := api.ContainerList(t.Context(), client.ContainerListOptions{}); err != nil || len(all.Items) != 1 {
		t.Errorf("containers after init: %v, %v, want the one from before", all.Items, err)
	}
}
