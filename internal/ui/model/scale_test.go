package model_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/ui/model"
)

const (
	manyNodes    = 1000
	manyServices = 200
	manyTasks    = 20_000
)

// BenchmarkModel measures a swarm of 1,000 nodes and 20,000 tasks: the first view after connecting to a
// manager of skep, and how long a change takes until there is a view with it. The manager's routes and
// store run in the same process.
func BenchmarkModel(b *testing.B) {
	manager := swarmtest.New(b)
	if _, err := manager.Init(b.Context(), node.InitRequest{Spec: &swarmv1.ClusterSpec{}}); err != nil {
		b.Fatal(err)
	}
	fillSwarm(b, manager)
	f := newFakeAPI(b)
	f.manage()
	f.set(func() {
		f.header, f.info.Swarm.Nodes = "skep/0.1.0 (linux)", manyNodes
		f.swarm = dockerapi.Routes(dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}, swarmapi.New(manager, nil))
	})
	for i := range manyTasks {
		f.containers = append(f.containers, container.Summary{
			ID: fmt.Sprintf("%064d", i), Names: []string{fmt.Sprintf("/web%d.%d.task%05d", i%manyServices, i/manyServices+1, i), fmt.Sprintf("/n%d/x", i%manyNodes)},
			Image: "registry.example.com/shop/web:7", State: "running", Status: "Up 3 minutes", Mounts: []container.MountPoint{{Type: "volume", Name: "data"}},
			Labels: map[string]string{"com.docker.swarm.task.id": fmt.Sprintf("task%05d", i), "com.docker.swarm.service.name": fmt.Sprintf("web%d", i%manyServices)},
		})
	}
	complete := func(v *model.View) bool { return len(v.Nodes) > manyNodes && len(v.Services) == manyServices }

	b.Run("manager", func(b *testing.B) { // its part of the first view, with a client that decodes nothing
		routes, before := f.swarm, cpuTime(b)
		for b.Loop() {
			ctx, cancel := context.WithCancel(b.Context())
			w := &untilComplete{header: http.Header{}, done: cancel}
			routes.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, wire.WatchPath, http.NoBody))
			b.ReportMetric(float64(w.bytes)/1e6, "MB")
		}
		b.ReportMetric(float64((cpuTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/op")
	})
	b.Run("first_view", func(b *testing.B) {
		before := cpuTime(b)
		for b.Loop() {
			ctx, cancel := context.WithCancel(b.Context())
			m, wait := f.run(ctx)
			await(b, m, complete)
			cancel()
			wait()
		}
		b.ReportMetric(float64((cpuTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/op")
	})
	b.Run("change", func(b *testing.B) {
		m := f.follow()
		await(b, m, func(v *model.View) bool { return complete(v) && len(v.Containers) == manyTasks })
		before, n := cpuTime(b), 0
		for b.Loop() {
			n++
			message := fmt.Sprint("change ", n)
			change(b, manager, func(tx *store.Tx) error {
				t := store.Copy(tx.Tasks.Get("task00042"))
				t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Message: message}
				return tx.Update(t)
			})
			await(b, m, func(v *model.View) bool { return v.Task("task00042").Message == message })
		}
		b.ReportMetric(float64((cpuTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/op")
	})
	b.Run("idle", func(b *testing.B) {
		m := f.follow()
		await(b, m, func(v *model.View) bool { return complete(v) && len(v.Containers) == manyTasks })
		before := cpuTime(b)
		for b.Loop() {
			time.Sleep(time.Second)
		}
		b.ReportMetric(float64((cpuTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/s")
	})
}

// untilComplete is a response writer that disconnects when it has received all objects.
type untilComplete struct {
	header http.Header
	bytes  int
	done   func()
}

func (w *untilComplete) Header() http.Header { return w.header }
func (w *untilComplete) WriteHeader(int)     {}
func (w *untilComplete) Flush()              {}

func (w *untilComplete) Write(p []byte) (int, error) {
	w.bytes += len(p)
	if bytes.Contains(p, []byte(`{"Complete":true}`)) {
		w.done()
	}
	return len(p), nil
}

// cpuTime returns the CPU time that this process has used. Unlike the elapsed time, it does not depend on
// other processes.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func change(b *testing.B, node *swarmtest.Node, f func(tx *store.Tx) error) {
	b.Helper()
	if err := node.Store.Update(b.Context(), f); err != nil {
		b.Fatal(err)
	}
}

func fillSwarm(b *testing.B, node *swarmtest.Node) {
	b.Helper()
	var objects []store.Object
	for i := range manyNodes {
		objects = append(objects, &swarmv1.Node{
			Id: fmt.Sprintf("node%04d", i), Spec: &swarmv1.NodeSpec{Membership: swarmv1.NodeSpec_ACCEPTED},
			Description: &swarmv1.NodeDescription{
				Hostname: fmt.Sprintf("n%d", i), Platform: &swarmv1.Platform{Architecture: "x86_64", Os: "linux"},
				Resources: &swarmv1.Resources{NanoCpus: 16e9, MemoryBytes: 64 << 30}, Engine: &swarmv1.EngineDescription{EngineVersion: "29.0.0"},
			},
			Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		})
	}
	spec := &swarmv1.TaskSpec{
		Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: "registry.example.com/shop/web:7@sha256:" + strings.Repeat("a", 64), Env: []string{"A=1", "B=2", "C=3"},
		}},
		Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{NanoCpus: 5e8, MemoryBytes: 1 << 28}},
	}
	for i := range manyServices {
		objects = append(objects, &swarmv1.Service{Id: fmt.Sprintf("service%03d", i), Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: fmt.Sprintf("web%d", i)}, Task: spec,
			Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: manyTasks / manyServices}},
		}})
	}
	for i := range manyTasks {
		objects = append(objects, &swarmv1.Task{
			Id: fmt.Sprintf("task%05d", i), ServiceId: fmt.Sprintf("service%03d", i%manyServices), Slot: uint64(i/manyServices + 1),
			NodeId: fmt.Sprintf("node%04d", i%manyNodes), Spec: spec, DesiredState: swarmv1.TaskState_RUNNING,
			Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Timestamp: timestamppb.Now(), Message: "started", RuntimeStatus: &swarmv1.TaskStatus_Container{
				Container: &swarmv1.ContainerStatus{ContainerId: strings.Repeat("c", 59) + fmt.Sprintf("%05d", i), Pid: 7},
			}},
		})
	}
	for len(objects) > 0 {
		n := min(len(objects), 200)
		change(b, node, func(tx *store.Tx) error {
			for _, o := range objects[:n] {
				if err := tx.Create(o); err != nil {
					return err
				}
			}
			return nil
		})
		objects = objects[n:]
	}
}
