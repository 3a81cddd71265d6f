package nodeinfo_test

import (
	"context"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeinfo"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func task(id string, state swarmv1.TaskState, memory int64, port uint32) *swarmv1.Task {
	return &swarmv1.Task{
		Id: id, NodeId: "a", DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: state},
		Spec:     &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: memory}}},
		Endpoint: &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{PublishedPort: port}}}},
	}
}

func TestFollow(t *testing.T) {
	s := storetest.New(t)
	do := func(f func(tx *store.Tx) error) {
		t.Helper()
		if err := s.Update(t.Context(), f); err != nil {
			t.Fatal(err)
		}
	}
	do(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{
			Id: "a", Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{"disk": "ssd"}}},
			Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY, Addr: "10.0.0.1"},
			Description: &swarmv1.NodeDescription{Hostname: "n1", Engine: &swarmv1.EngineDescription{
				Plugins: extension.Capabilities{Skep: true, EngineAPI: "read"}.Plugins(),
			}},
		})
	})
	ctx, stop := context.WithCancel(t.Context())
	updates, done := make(chan []nodeinfo.Node), make(chan struct{})
	go func() {
		defer close(done)
		nodeinfo.Follow(ctx, s, func(all []nodeinfo.Node) {
			select {
			case updates <- all:
			case <-ctx.Done():
			}
		})
	}()
	defer func() { stop(); <-done }()
	until := func(what string, is func(m *nodeinfo.Node) bool) {
		t.Helper()
		for late := time.After(time.Minute); ; {
			select {
			case all := <-updates:
				if len(all) == 1 && is(&all[0]) {
					return
				}
			case <-late:
				t.Fatalf("no update showed that %s", what)
			}
		}
	}
	until("there is a node", func(m *nodeinfo.Node) bool {
		return m.Name == "n1" && m.Addr == "10.0.0.1" && m.Labels["disk"] == "ssd" && m.Active && m.Skep && m.EngineAPI == "read" && m.Reserved == nil
	})
	do(func(tx *store.Tx) error {
		if err := tx.Create(task("one", swarmv1.TaskState_RUNNING, 5, 80)); err != nil {
			return err
		}
		return tx.Create(task("two", swarmv1.TaskState_ASSIGNED, 7, 80))
	})
	until("two tasks hold memory and a port", func(m *nodeinfo.Node) bool {
		return m.Reserved != nil && m.Reserved.Memory == 12 && len(m.Reserved.Ports) == 1
	})
	do(func(tx *store.Tx) error { return tx.Update(ended(tx, swarmv1.TaskState_FAILED)) })
	until("one of the tasks has ended", func(m *nodeinfo.Node) bool {
		return m.Reserved != nil && m.Reserved.Memory == 7 && len(m.Reserved.Ports) == 1
	})
	do(func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("two")) })
	until("no resources are reserved", func(m *nodeinfo.Node) bool { return m.Reserved == nil })
}

func ended(tx *store.Tx, state swarmv1.TaskState) *swarmv1.Task {
	t := store.Copy(tx.Tasks.Get("one"))
	t.Status = &swarmv1.TaskStatus{State: state}
	return t
}
