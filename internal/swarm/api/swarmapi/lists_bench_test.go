package swarmapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// BenchmarkLists measures the requests that the CLI sends to a swarm of 10,000 tasks:
// docker service ps, docker service ls, docker node ps, and the one that it sends five
// times a second while it waits for a service.
func BenchmarkLists(b *testing.B) {
	const tasks, nodes = 10_000, 100
	manager := swarmtest.New(b)
	if _, err := manager.Init(b.Context(), node.InitRequest{Spec: &swarmv1.ClusterSpec{}}); err != nil {
		b.Fatal(err)
	}
	fill(b, manager, tasks, nodes)
	handler := dockerapi.Routes(dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}, swarmapi.New(manager, nil))
	for name, path := range map[string]string{
		"service_ps": "/tasks?filters=" + escape(`{"service":{"web":true}}`),
		"node_ps":    "/tasks?filters=" + escape(`{"node":{"node0001":true}}`),
		"service_ls": "/services?status=true",
		"progress":   "/tasks?filters=" + escape(`{"service":{"web":true},"_up-to-date":{"true":true}}`),
		"nodes":      "/nodes",
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			before := cpu(b)
			for b.Loop() {
				w := &discard{header: http.Header{}}
				handler.ServeHTTP(w, httptest.NewRequestWithContext(b.Context(), "GET", path, nil))
				if w.status != 200 || w.bytes < 500 {
					b.Fatalf("got %d with %d bytes", w.status, w.bytes)
				}
			}
			// Unlike the elapsed time, CPU time does not depend on other processes.
			b.ReportMetric(float64(cpu(b)-before)/float64(b.N)/1e6, "cpu-ms/op")
		})
	}
}

// cpu returns the CPU time that this process has used.
func cpu(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// fill adds nodes and the service web, with all tasks, to a swarm.
func fill(b *testing.B, node *swarmtest.Node, tasks, nodes int) {
	b.Helper()
	network := &swarmv1.Network{Id: "ov1", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "ov1"}, DriverConfig: &swarmv1.Driver{Name: "overlay"}}}
	web := &swarmv1.Service{Id: "web", SpecVersion: &swarmv1.Version{Index: 9}, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "web", Labels: map[string]string{"com.docker.stack.namespace": "shop"}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: uint64(tasks)}},
		Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: "busybox:latest", Env: []string{"A=1", "B=2", "C=3"}, Args: []string{"sleep", "1000"}, Labels: map[string]string{"com.docker.stack.namespace": "shop"},
			Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data"}},
		}}},
	}}
	now := timestamppb.Now()
	objects := []store.Object{network, web}
	for i := range nodes {
		objects = append(objects, &swarmv1.Node{
			Id: fmt.Sprintf("node%04d", i), Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Description: &swarmv1.NodeDescription{Hostname: fmt.Sprintf("host%04d", i), TlsInfo: &swarmv1.NodeTLSInfo{TrustRoot: make([]byte, 500)}},
		})
	}
	for i := range tasks {
		objects = append(objects, &swarmv1.Task{
			Id: fmt.Sprintf("task%08d", i), ServiceId: web.Id, Spec: web.Spec.Task, SpecVersion: web.SpecVersion, ServiceAnnotations: web.Spec.Annotations,
			Slot: uint64(i + 1), NodeId: fmt.Sprintf("node%04d", i%nodes), DesiredState: swarmv1.TaskState_RUNNING,
			Status: &swarmv1.TaskStatus{
				Timestamp: now, State: swarmv1.TaskState_RUNNING, Message: "started",
				RuntimeStatus: &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: fmt.Sprintf("%064d", i), Pid: 4711}},
			},
			Networks: []*swarmv1.NetworkAttachment{{Network: network, Addresses: []string{"10.0.1.3/24"}}},
		})
	}
	for len(objects) > 0 {
		part := objects[:min(1000, len(objects))]
		objects = objects[len(part):]
		if err := node.Store.Update(b.Context(), func(tx *store.Tx) error {
			for _, o := range part {
				if err := tx.Create(o); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			b.Fatal(err)
		}
	}
}

// discard is a response writer that counts and discards the body.
type discard struct {
	header        http.Header
	status, bytes int
}

func (d *discard) Header() http.Header    { return d.header }
func (d *discard) WriteHeader(status int) { d.status = status }
func (d *discard) Flush()                 {}
func (d *discard) Write(p []byte) (int, error) {
	d.bytes += len(p)
	return len(p), nil
}
