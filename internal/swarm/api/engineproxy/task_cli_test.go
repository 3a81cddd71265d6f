package engineproxy_test

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// runs creates running tasks for a service, in place of the manager's orchestrator.
func (t dockerCLI) runs(name string, replicas uint64) {
	t.Helper()
	err := t.proxy.node.Store.Update(t.Context(), func(tx *store.Tx) error {
		service := tx.Services.ByName(name)
		for slot := range replicas {
			if err := tx.Create(&swarmv1.Task{
				Id: strings.ReplaceAll(name, "_", "") + "task" + strconv.Itoa(int(slot)), ServiceId: service.GetId(), Slot: slot + 1, NodeId: swarmtest.NodeID,
				Spec: service.GetSpec().GetTask(), SpecVersion: service.GetSpecVersion(), ServiceAnnotations: service.GetSpec().GetAnnotations(),
				Endpoint: &swarmv1.Endpoint{Spec: service.GetSpec().GetEndpoint()}, DesiredState: swarmv1.TaskState_RUNNING,
				Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Timestamp: timestamppb.Now()},
			}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// says runs a command that must succeed and whose output must contain all parts.
func (t dockerCLI) says(command string, parts ...string) {
	t.Helper()
	out := t.docker(command)
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("the output of docker %s lacks %q:\n%s", command, part, out)
		}
	}
}

func TestTasks_workWithDockerCLI(t *testing.T) {
	withDockerCLIs(t, func(t dockerCLI) {
		t.docker("service create -d --no-resolve-image --name web --replicas 2 --update-monitor 10ms busybox sleep 9")
		t.runs("web", 3)
		t.says("service ls", "3/2")
		t.says("service scale web=3", "web scaled to 3", "converged") // waits until all tasks run
		t.says("service ps web", "web.1", "web.3", "n1", "Running")
		t.says("service ps --filter name=web.2 --filter node=n1 --filter desired-state=running web", "web.2")
		t.says("node ps n1", "web.2")
		t.docker("service create -d --no-resolve-image --name once --mode replicated-job busybox true")
		t.says("service ls --filter mode=replicated-job", "0/1 (0/1 completed)")
		t.docker("service rm web once")
		if out, err := t.try("service ps web"); err == nil || !strings.Contains(out, "no such service: web") {
			t.Errorf("got %v\n%s", err, out)
		}
	})
}

func TestLogs_workWithDockerCLI(t *testing.T) {
	withDockerCLIs(t, func(t dockerCLI) {
		t.docker("service create -d --no-resolve-image --name web busybox sleep 9")
		t.runs("web", 1)
		t.proxy.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, reader grpc.ServerStreamingServer[swarmv1.SubscribeLogsMessage]) error {
			service := t.proxy.node.Store.View().Services.ByName("web")
			return reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{{
				Context: &swarmv1.LogContext{NodeId: swarmtest.NodeID, ServiceId: service.GetId(), TaskId: "webtask0"},
				Stream:  swarmv1.LogStream_LOG_STREAM_STDOUT, Timestamp: timestamppb.Now(), Data: []byte("hello\n"),
			}}})
		})
		t.says("service logs web", "web.1.webtask0@n1    | hello")
		t.says("service logs -f --tail 5 --since 1h -t --details web", "hello")
		t.says("service logs --raw webtask0", "hello")
	})
}

func TestStacks_workWithDockerCLI(t *testing.T) {
	withDockerCLIs(t, func(t dockerCLI) {
		const stack = `{"version":"3.8","services":{
			"web":{"image":"busybox","deploy":{"replicas":3},"secrets":["pw"]},"everywhere":{"image":"busybox","deploy":{"mode":"global"}}},
			"secrets":{"pw":{"file":"./payload"}}}`
		if err := os.WriteFile(t.file("stack.yml"), []byte(stack), 0o600); err != nil {
			t.Fatal(err)
		}
		deploy := "stack deploy --resolve-image never -c " + t.file("stack.yml") + " st"
		t.says(deploy, "Creating network st_default", "Creating secret st_pw", "Creating service st_web")
		t.says(deploy, "Updating service st_web")
		t.says("stack ls", "st", "2")
		t.runs("st_web", 1)
		t.says("stack services st", "st_web", "1/3", "st_everywhere")
		t.says("stack ps st", "st_web.1", "Running")
		t.says("stack rm st", "Removing service st_web", "Removing secret st_pw", "Removing network st_default")
	})
}
