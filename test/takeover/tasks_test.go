//go:build linux

package takeover_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/takeover/tasks"
	"github.com/skep/skep/test/harness"
)

const (
	tasksImage = "tiny:1"
	tasksStack = `
services:
  web:
    image: tiny:1
    command: [tiny, serve, ":8080"]
    networks: [app, open]
    healthcheck: {test: [CMD, tiny, get, "http://127.0.0.1:8080/"], interval: 1s, start_period: 10s}
    deploy: {replicas: 2, endpoint_mode: dnsrr, update_config: {order: start-first, monitor: 1s}}
  client:
    image: tiny:1
    command: [tiny, serve, ":8080"]
    networks: [app]
    deploy: {replicas: 2, endpoint_mode: dnsrr, update_config: {order: start-first, monitor: 1s}}
  db:
    image: tiny:1
    command: [tiny, serve, ":8080"]
    networks: [app]
    volumes: ["data:/data"]
    deploy: {endpoint_mode: dnsrr, update_config: {order: start-first, monitor: 1s}}
volumes:
  data: {}
networks:
  app: {driver: overlay}
  open: {driver: overlay, attachable: true}
`
)

// tasksLab is a swarm in which each machine is two nodes: an engine that joined by itself, and skep.
type tasksLab struct {
	*harness.Swarm
	host     string // of a manager, as in DOCKER_HOST
	machines []lab.Machine
}

func newTasksLab(t *testing.T, machines int) *tasksLab {
	t.Parallel()
	l := &tasksLab{Swarm: harness.Machines(t, harness.TinyLab(t, tasksImage), machines)}
	l.host = l.Manager.DaemonHost
	l.machines = l.Lab.Machines()
	must(t, l.StartDaemons(t.Context()))
	must(t, l.Init("--availability", "drain"))
	for _, n := range l.Nodes[1:] {
		must(t, l.Join(n, "worker", "--availability", "drain"))
	}
	for _, engine := range l.OfEngines().Nodes {
		must(t, l.Join(engine, "worker"))
	}
	return l
}

// deploy deploys the stack, and returns the IDs of its services, networks and running tasks when all run.
func (l *tasksLab) deploy(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "stack.yaml")
	if err := os.WriteFile(file, []byte(tasksStack), 0o600); err != nil {
		t.Fatal(err)
	}
	l.DockerAt(t, l.host, "stack", "deploy", "--detach=true", "--resolve-image", "never", "-c", file, "shop")
	l.awaitTasks(t)
	return l.ids(t, "service", "ls", "-q") + l.ids(t, "network", "ls", "-q", "--no-trunc", "--filter", "scope=swarm") +
		l.ids(t, "stack", "ps", "-q", "--no-trunc", "--filter", "desired-state=running", "shop")
}

func (l *tasksLab) ids(t *testing.T, args ...string) string {
	t.Helper()
	all := strings.Fields(l.DockerAt(t, l.host, args...))
	slices.Sort(all)
	return strings.Join(all, " ") + "\n"
}

func (l *tasksLab) awaitTasks(t *testing.T) {
	t.Helper()
	labtest.Eventually(t, 2*time.Minute, func() error {
		all, err := labtest.Tasks(l.host)
		running := 0
		for _, task := range all {
			if task.State == "running" {
				running++
			}
		}
		if err == nil && (running != 5 || len(all) != 5) {
			err = fmt.Errorf("%d of %d tasks run, want 5", running, len(all))
		}
		return err
	})
}

// container returns the newest container of a service on a machine.
func (l *tasksLab) container(t *testing.T, m lab.Machine, service string) string {
	t.Helper()
	id, _, _ := strings.Cut(l.DockerAt(t, m.Host(), "ps", "-q", "--filter", "label=com.docker.swarm.service.name="+service), "\n")
	if id == "" {
		t.Fatalf("%s runs no task of %s", m.Name, service)
	}
	return id
}

// asking requests URLs from a container until stop is called, which fails the test if a request has failed.
func (l *tasksLab) asking(t *testing.T, m lab.Machine, service string, urls ...string) (stop func()) {
	t.Helper()
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), l.CLI.Path, append([]string{"-H", m.Host(), "exec", "-i", l.container(t, m, service), "tiny", "load", "10"}, urls...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		in.Close()
		err := cmd.Wait()
		t.Logf("%s on %s: %s", service, m.Name, out.String())
		if err != nil || !strings.Contains(out.String(), " 0 failed") {
			t.Errorf("a task of %s on %s got no answer (%v)", service, m.Name, err)
		}
	}
}

// connection reads from a URL in a container until the response ends, and sends the outcome.
func (l *tasksLab) connection(t *testing.T, m lab.Machine, service, url string) chan string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), l.CLI.Path, "-H", m.Host(), "exec", l.container(t, m, service), "tiny", "follow", url)
	over := make(chan string, 1)
	go func() {
		out, err := cmd.CombinedOutput()
		if err != nil {
			out = fmt.Append(out, err)
		}
		over <- string(out)
	}()
	return over
}

// tasksGate calls a function before a service moves.
type tasksGate struct {
	tasks.API
	before func(service string)
}

func (g tasksGate) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	g.before(o.Spec.Name)
	return g.API.ServiceUpdate(ctx, id, o)
}

// Tasks move from engines to skep's nodes one by one. Old and new tasks find each other by name all the
// time, also when the engines have left the swarm.
func TestTasksMoveFromEngines(t *testing.T) {
	if testing.Short() {
		t.Skip("left out with -short; make test-tools runs it")
	}
	l := newTasksLab(t, 2)
	before := l.deploy(t)
	api, err := client.New(client.WithHost(l.host))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()

	home := l.volumeHosts(t)
	first := l.machines[0]
	l.DockerAt(t, first.Host(), "run", "-d", "--name", "guest", "--network", "shop_open", "--network-alias", "visitor", tasksImage, "tiny", "serve", ":8080")
	stopOld := l.asking(t, first, "shop_client", "http://tasks.web:8080/", "http://web:8080/")
	var stopNew func()
	gate := tasksGate{api, func(service string) {
		if service != "shop_client" {
			return
		}
		stopOld() // its container is about to be replaced
		stopNew = l.asking(t, first, "shop_web", "http://tasks.client:8080/", "http://client:8080/", "http://web:8080/")
	}}
	var connection chan string
	report := func(sentence string) {
		t.Log(sentence)
		if connection == nil && strings.Contains(sentence, "is drained") { // only tasks on skep's nodes are left
			connection = l.connection(t, first, "shop_web", "http://tasks.client:8080/ticks/30s")
		}
	}
	if err := tasks.Move(t.Context(), gate, tasks.Options{First: []string{"shop_web"}, Report: report}); err != nil {
		t.Fatal(err)
	}
	stopNew()
	if got := <-connection; !strings.Contains(got, "lines, longest pause") {
		t.Errorf("a connection ended with the engines: %s", got)
	}

	var nodes []json.RawMessage
	if err := labtest.Get(l.host, "/nodes", &nodes); err != nil || len(nodes) != len(l.machines) {
		t.Errorf("the swarm has %d nodes (%v), want %d", len(nodes), err, len(l.machines))
	}
	for _, m := range l.machines {
		if state := l.DockerAt(t, m.Host(), "info", "--format", "{{.Swarm.LocalNodeState}}"); state != "inactive" {
			t.Errorf("the engine of %s is %s in its swarm", m.Name, state)
		}
		if left := l.DockerAt(t, m.Host(), "network", "ls", "--filter", "driver=overlay"); strings.Contains(left, "shop_") {
			t.Errorf("the engine of %s keeps its network:\n%s", m.Name, left)
		}
		for _, service := range []string{"web", "client"} {
			l.DockerAt(t, m.Host(), "exec", l.container(t, m, "shop_"+service), "tiny", "get", "http://tasks.web:8080/", "http://client:8080/")
		}
	}
	// A container outside of services has changed to skep's network.
	l.DockerAt(t, first.Host(), "exec", "guest", "tiny", "get", "http://tasks.web:8080/")
	labtest.Eventually(t, time.Minute, func() error {
		return exec.Command(l.CLI.Path, "-H", l.machines[1].Host(), "exec", l.container(t, l.machines[1], "shop_web"), "tiny", "get", "http://guest:8080/", "http://visitor:8080/").Run()
	})
	if all := l.DockerAt(t, l.host, "stack", "ps", "-q", "shop"); len(strings.Fields(all)) != 10 {
		t.Errorf("each of 5 tasks must be replaced once, but there were %d tasks", len(strings.Fields(all)))
	}
	moved := l.deploy(t)
	kept := func(ids string) string { return strings.Join(strings.SplitN(ids, "\n", 3)[:2], "\n") }
	if kept(moved) != kept(before) {
		t.Errorf("the services and networks were\n%s\nand are\n%s", kept(before), kept(moved))
	}
	if again := l.deploy(t); again != moved {
		t.Errorf("the same stack file changed\n%s\nto\n%s", moved, again)
	}
	t.Run("a replica stays with its volume", func(t *testing.T) {
		l.DockerAt(t, l.host, "node", "update", "--availability", "pause", home)
		l.DockerAt(t, l.host, "service", "update", "--detach", "--force", "shop_db")
		labtest.Eventually(t, time.Minute, func() error {
			var info struct{ Warnings []string }
			err := labtest.Get(l.host, "/info", &info)
			want := "shop_db.1 waits for the volume shop_data on " + home
			if err == nil && !strings.Contains(strings.Join(info.Warnings, "\n"), want) {
				err = fmt.Errorf("docker info warns %q, want %q", info.Warnings, want)
			}
			return err
		})
		l.DockerAt(t, l.host, "node", "update", "--availability", "active", home)
		l.awaitTasks(t)
		if now := l.volumeHosts(t); now != home {
			t.Errorf("the volume was on %s, and is on %s", home, now)
		}
	})
}

// volumeHosts returns the names of the machines that have the stack's volume.
func (l *tasksLab) volumeHosts(t *testing.T) string {
	t.Helper()
	var names []string
	for _, m := range l.machines {
		if strings.Contains(l.DockerAt(t, m.Host(), "volume", "ls", "-q"), "shop_data") {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, " ")
}
