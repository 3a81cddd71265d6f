package extension_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// refusal returns the scheduler's message for a task that does not fit on any node.
func refusal(t *testing.T, task *swarmv1.Task) string {
	t.Helper()
	task.Id = "t"
	task.ServiceId = "s"
	nodes := nodeset.New()
	group := nodeset.NewGroup(task, nil, nodeset.Spread)
	node := &swarmv1.Node{
		Id: "n", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{MemoryBytes: 1}},
	}
	nodes.Update(node)
	if _, ok := nodes.PlaceOn(group, "n"); ok { // the first one took the port
		_, ok = nodes.PlaceOn(group, "n")
		if ok {
			t.Fatalf("the node takes the task %v", task)
		}
	}
	return nodes.Explain(group).Error()
}

func TestPendingReason(t *testing.T) {
	spec := func(s *swarmv1.TaskSpec) *swarmv1.Task { return &swarmv1.Task{Spec: s} }
	port := &swarmv1.PortConfig{PublishMode: swarmv1.PortConfig_HOST, PublishedPort: 80, TargetPort: 80}
	for _, c := range []struct {
		state swarmv1.TaskState
		err   string
		want  extension.Reason
	}{
		{swarmv1.TaskState_NEW, "", "waiting"},
		{swarmv1.TaskState_ASSIGNED, "", "waiting"},
		{swarmv1.TaskState_PREPARING, "", "preparing"},
		{swarmv1.TaskState_READY, "", "waiting"},
		{swarmv1.TaskState_STARTING, "", "starting"},
		{swarmv1.TaskState_PENDING, nodeset.Refusal{}.Error(), "no_node"},
		{swarmv1.TaskState_PENDING, refusal(t, spec(&swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: []string{"node.role==manager"}}})), "no_node"},
		{swarmv1.TaskState_PENDING, refusal(t, spec(&swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 2}}})), "resources"},
		{swarmv1.TaskState_PENDING, refusal(t, &swarmv1.Task{Endpoint: &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{port}}}}), "port"},
		{swarmv1.TaskState_PENDING, "no suitable node (insufficient resources on n1, which has the data of this replica's local volume; make room there, or add the constraint node.hostname!=n1 to start it elsewhere without the data)", "resources"},
		{swarmv1.TaskState_PENDING, "service other has no addresses yet: port 8080/tcp is published by service web", "port"},
		{swarmv1.TaskState_PENDING, "all addresses of network small are in use (10.1.0.0/29): run less on it, or use one that was created with a larger --subnet", "network"},
	} {
		if got := extension.PendingReason(&swarmv1.TaskStatus{State: c.state, Err: c.err}); got != c.want {
			t.Errorf("%s %q: got %s, want %s", c.state, c.err, got, c.want)
		}
	}
}

// The messages are those of Docker Engine 20.10 and 29, and of skep's agent.
func TestFailureReason(t *testing.T) {
	const (
		failed   = swarmv1.TaskState_FAILED
		rejected = swarmv1.TaskState_REJECTED
	)
	exit := func(code int, cause string) string { return (&executor.ExitError{Code: code, Cause: cause}).Error() }
	start := func(format string, args ...any) string {
		return "starting container failed: " + fmt.Sprintf(format, args...)
	}
	for _, c := range []struct {
		state swarmv1.TaskState
		err   string
		want  extension.Reason
	}{
		{failed, exit(3, ""), "exit"},
		{failed, exit(137, "out of memory"), "memory"},
		{failed, exit(137, "dockerexec: unhealthy container"), "health"},
		{failed, "dockerexec: unhealthy container", "health"},
		{failed, "the task accepts no connections on its published ports after 30s, but the task before it did: open them, or add a health check to the service", "health"},
		{rejected, "No such image: nginx:nosuch", "image"},
		{rejected, "manifest unknown", "image"},
		{rejected, "unauthorized", "image"},
		{rejected, "pull access denied for app, repository does not exist or may require 'docker login'", "image"},
		{rejected, `Get "https://registry.example.com/v2/": dial tcp: lookup registry.example.com: connection refused`, "image"},
		{rejected, "pulling the image app:1 made no progress for 30m0s", "image"},
		{rejected, `invalid mount config for type "bind": bind source path does not exist: /data`, "mount"},
		{rejected, `create data: error looking up volume plugin nfs: plugin "nfs" not found`, "mount"},
		{failed, start(`error while mounting volume '/var/lib/docker/volumes/data/_data': failed to mount local volume: mount :/x: no such device`), "mount"},
		{failed, start("failed to set up container networking: driver failed programming external connectivity on endpoint web.1.x (cfbe): Bind for 0.0.0.0:8099 failed: port is already allocated"), "port"},
		{failed, start("driver failed programming external connectivity on endpoint web.1.x (cfbe): Error starting userland proxy: listen tcp4 0.0.0.0:80: bind: address already in use"), "port"},
		{failed, start(`failed to create task for container: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: error during container init: exec: "nosuch": executable file not found in $PATH`), "command"},
		{failed, start(`failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: exec: "/nosuch": stat /nosuch: no such file or directory: unknown`), "command"},
		{failed, start("unable to find user nobodyhere: no matching entries in passwd file"), "command"},
		{rejected, "network front: the swarm has allocated no address in 10.0.1.0/24", "network"},
		{rejected, "this node has not received the secret key: check that it still exists", "rejected"},
		{rejected, "Cannot mkdir: /app is not a directory", "rejected"},
		{failed, "No such container: web.1.x", "other"},
	} {
		if got := extension.FailureReason(&swarmv1.TaskStatus{State: c.state, Err: c.err}); got != c.want {
			t.Errorf("%s %q: got %s, want %s", c.state, c.err, got, c.want)
		}
	}
}

func TestReasons_areDocumented(t *testing.T) {
	source, err := os.ReadFile("reason.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	reasons := regexp.MustCompile(`(?m)^\treason\w+ +Reason = "(\w+)"`).FindAllSubmatch(source, -1)
	if len(reasons) < 10 {
		t.Fatalf("found only %d reasons", len(reasons))
	}
	for _, r := range reasons {
		if !strings.Contains(string(page), "\n| `"+string(r[1])+"` |") {
			t.Errorf("docs/reference/metrics.md does not explain the reason %s", r[1])
		}
	}
}
