//go:build linux

package executor_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/swarm/agent/executor"
)

// run prepares and starts tasks.
func run(t *testing.T, e executor.Executor, tasks ...*swarmv1.Task) {
	t.Helper()
	ctx := timeoutContext(t)
	for _, task := range tasks {
		must(t, e.Prepare(ctx, task, nil))
		must(t, startError(e.Start(ctx, task)))
	}
}

func remove(t *testing.T, e executor.Executor, tasks ...*swarmv1.Task) {
	t.Helper()
	for _, task := range tasks {
		must(t, e.Remove(timeoutContext(t), task))
	}
}

func taskWithHealthCheck(health string, args ...string) *swarmv1.Task {
	t := task(health, args...)
	t.Spec.GetContainer().Healthcheck = &swarmv1.HealthConfig{
		Test: []string{"CMD", "tiny", "exit", health}, Retries: 1,
		Interval: durationpb.New(200 * time.Millisecond), Timeout: durationpb.New(stepTimeout),
	}
	t.Spec.GetContainer().StopGracePeriod = durationpb.New(0)
	return t
}

func health(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	good := taskWithHealthCheck("0", "sleep")
	run(t, e, good)
	list, err := s.engine.ContainerList(ctx, client.ContainerListOptions{Filters: client.Filters{}.Add("health", string(container.Healthy))})
	must(t, err)
	if len(list.Items) != 1 {
		t.Error("Start returned before the task was healthy")
	}
	sick := taskWithHealthCheck("1", "stay")
	must(t, e.Prepare(ctx, sick, nil))
	const want = "task: non-zero exit (137): dockerexec: unhealthy container"
	if _, err := e.Start(ctx, sick); err == nil || err.Error() != want {
		t.Errorf("Start = %v, not %s", err, want)
	}
	remove(t, e, good, sick)
}

func gracePeriod(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	stubborn := task("stubborn", "signals")
	stubborn.Spec.GetContainer().StopSignal = "SIGUSR1"
	stubborn.Spec.GetContainer().StopGracePeriod = durationpb.New(3 * time.Second) // enough to handle the signal on a busy machine
	run(t, e, stubborn)
	for !strings.Contains(readLogs(t, e, stubborn, nil), "ready") {
		must(t, ctx.Err())
	}
	must(t, e.Stop(ctx, stubborn))
	if err := e.Wait(ctx, stubborn); err == nil || err.Error() != "task: non-zero exit (137)" {
		t.Errorf("Wait = %v", err)
	}
	if said := readLogs(t, e, stubborn, nil); !strings.Contains(said, "got SIGUSR1") {
		t.Errorf("the task did not get SIGTERM: %q", said)
	}
	remove(t, e, stubborn)
}

// secrets checks that a task can read its secrets, also after a restart of the
// agent, that other users cannot, and that they are never written to disk.
func secrets(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, end := s.executor(t)
	const secret = "a-word-that-no-disk-has-seen"
	files := []executor.File{
		{Path: "/run/secrets/word", UID: "1000", GID: "1000", Mode: 0o400, Data: []byte(secret)},
		{Path: "/etc/app/config", Mode: 0o444, Data: []byte("key=value")},
		{Path: "/entry", Mode: 0o555, Data: []byte("#!/bin/tiny cat\n")},
	}
	reader := func(name string, path string) *swarmv1.Task {
		task := task(name, "cat", path)
		task.Spec.GetContainer().User = "1000"
		return task
	}
	quiet := reader("quiet", "/run/secrets/word")
	quiet.Spec.LogDriver = &swarmv1.Driver{Name: "none"}
	must(t, e.Prepare(ctx, quiet, files))
	end() // the agent's state in memory is lost
	e, _ = s.executor(t)
	must(t, startError(e.Start(ctx, quiet)))
	must(t, e.Wait(ctx, quiet))
	if out, err := exec.Command("grep", "-rlF", "--exclude-dir=proc", secret, s.lab.Dir()).Output(); len(out) > 0 {
		t.Errorf("the secret is on the disk (%v): %s", err, out)
	}
	config := reader("config", "/etc/app/config")
	must(t, e.Prepare(ctx, config, files))
	must(t, startError(e.Start(ctx, config)))
	must(t, e.Wait(ctx, config))
	if got := readLogs(t, e, config, nil); got != "o key=value\n" {
		t.Errorf("the config says %q", got)
	}
	stranger := reader("stranger", "/run/secrets/word")
	stranger.Spec.GetContainer().User = "1001"
	must(t, e.Prepare(ctx, stranger, files))
	must(t, startError(e.Start(ctx, stranger)))
	if err := e.Wait(ctx, stranger); err == nil {
		t.Error("other users can read the secret")
	}
	script := task("script")
	script.Spec.GetContainer().Command, script.Spec.GetContainer().Args = []string{"/entry"}, nil
	must(t, e.Prepare(ctx, script, files))
	must(t, startError(e.Start(ctx, script)))
	must(t, e.Wait(ctx, script))
	remove(t, e, quiet, config, stranger, script)
	if left := s.filesLeft(t); len(left) > 0 {
		t.Errorf("files of removed tasks are left: %v", left)
	}
}

// bridge is a network that is local to each node.
func bridge(name, subnet string) *swarmv1.Network {
	driver := &swarmv1.Driver{Name: "bridge"}
	return &swarmv1.Network{
		Id: "id-of-" + name, Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: name}, DriverConfig: driver},
		DriverState: driver,
		Ipam:        &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: subnet + ".0/24", Gateway: subnet + ".1"}}},
	}
}

func attachTask(t *swarmv1.Task, address string, n *swarmv1.Network) *swarmv1.Task {
	subnet := strings.TrimSuffix(n.GetIpam().GetConfigs()[0].GetGateway(), ".1")
	t.Networks = append(t.Networks, &swarmv1.NetworkAttachment{Network: n, Addresses: []string{subnet + address + "/24"}, Aliases: []string{"also-" + t.GetServiceAnnotations().GetName()}})
	return t
}

func networks(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	front, back := bridge("front", "10.77.1"), bridge("back", "10.77.2")
	web := attachTask(attachTask(task("web", "serve"), ".7", front), ".7", back)
	must(t, e.Prepare(ctx, web, nil))
	for _, n := range []*swarmv1.Network{front, back} { // networks must be kept for a task that has not started
		short := attachTask(task("short", "exit", "0"), ".9", n)
		run(t, e, short)
		remove(t, e, short)
	}
	must(t, startError(e.Start(ctx, web)))
	visits := []string{"get"}
	for _, name := range []string{"web", "tasks.web", "also-web", containerName(web), "10.77.2.7"} {
		visits = append(visits, "http://"+name+"/")
	}
	visitor := attachTask(task("visitor", visits...), ".8", back)
	run(t, e, visitor)
	if err := e.Wait(ctx, visitor); err != nil {
		t.Errorf("cannot reach all of %v: %v: %s", visits[1:], err, readLogs(t, e, visitor, nil))
	}
	remove(t, e, visitor)
	if left := s.networksLeft(t); len(left) != 2 {
		t.Errorf("the networks after removing one of the tasks are %v", left)
	}
	remove(t, e, web)
}

func ports(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	web := task("web", "serve")
	web.Endpoint = &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{
		{TargetPort: 80, PublishMode: swarmv1.PortConfig_HOST},
		{TargetPort: 80, PublishedPort: 8080, PublishMode: swarmv1.PortConfig_HOST},
		{TargetPort: 80, PublishedPort: 8081}, // in ingress mode, not for the executor
	}}
	run(t, e, web)
	_, status, err := e.Status(ctx, web)
	must(t, err)
	if len(status.GetPorts()) != 3 && len(status.GetPorts()) != 2 {
		t.Errorf("ports %v", status)
	}
	for _, p := range status.GetPorts() {
		url := "http://" + s.machine.Addr.String() + ":" + itoa(p.GetPublishedPort()) + "/"
		if out, err := s.lab.Command(ctx, lab.Hub, s.tiny, "get", url).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", url, err, out)
		}
	}
	remove(t, e, web)
}

func hostNetwork(t *testing.T, s *testEngine) {
	e, _ := s.executor(t)
	for _, name := range []string{"host", "none", "bridge"} {
		idle := task(name, "sleep")
		idle.Networks = []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: name, Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: name}}}}}
		run(t, e, idle)
		found, err := s.engine.ContainerInspect(timeoutContext(t), containerName(idle), client.ContainerInspectOptions{})
		must(t, err)
		if mode := found.Container.HostConfig.NetworkMode; string(mode) != name {
			t.Errorf("a task of the network %s is in %s", name, mode)
		}
		remove(t, e, idle)
	}
}

func rejected(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	bound := task("bound", "sleep")
	bound.Spec.GetContainer().Mounts = []*swarmv1.Mount{{Source: "/not/there", Target: "/x"}}
	if err := e.Prepare(ctx, bound, nil); err == nil || !strings.Contains(err.Error(), "bind source path does not exist: /not/there") {
		t.Errorf("Prepare = %v", err)
	}
	lost := task("lost", "sleep")
	lost.Spec.GetContainer().Image = "nowhere.invalid/lost:1"
	if err := e.Prepare(ctx, lost, nil); err == nil || !strings.Contains(err.Error(), "nowhere.invalid") {
		t.Errorf("Prepare = %v", err)
	}
	wrong := task("wrong")
	wrong.Spec.GetContainer().Command = []string{"no-such-program"}
	must(t, e.Prepare(ctx, wrong, nil))
	if _, err := e.Start(ctx, wrong); err == nil || !strings.HasPrefix(err.Error(), "starting container failed: ") || !strings.Contains(err.Error(), "no-such-program") {
		t.Errorf("Start = %v", err)
	}
	var exit *executor.ExitError
	if err := e.Wait(ctx, wrong); !errors.As(err, &exit) {
		t.Errorf("Wait = %v", err)
	}
	remove(t, e, bound, lost, wrong)
}
