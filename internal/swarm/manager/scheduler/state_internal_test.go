package scheduler

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

// After any events, the state that is kept up to date equals one that is newly built, and no node
// ever has more tasks than its resources and ports allow.
func TestClusterState_followsTheStore(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		s := New(Config{Store: storetest.New(t)})
		draw := func(name string, most int) int { return rapid.IntRange(0, most).Draw(rt, name) }
		update := func(f func(tx *store.Tx) error) {
			if err := s.store.Update(context.Background(), f); err != nil {
				rt.Fatal(err)
			}
		}
		one := func() *swarmv1.Task {
			all := slices.Collect(s.store.View().Tasks.All())
			if len(all) == 0 {
				rt.Skip()
			}
			return store.Copy(all[draw("task", len(all)-1)])
		}
		nodeOf := func(id string) *swarmv1.Node {
			return &swarmv1.Node{
				Id: id, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_State(2 - draw("down", 5)/5)},
				Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{MemoryBytes: int64(3 + draw("memory", 5))}},
			}
		}
		view, watch := s.store.Watch()
		cs := newClusterState(view, s.strategy, time.Now(), nil)
		made := 0
		rt.Repeat(map[string]func(*rapid.T){
			"a node comes": func(*rapid.T) {
				made++
				update(func(tx *store.Tx) error { return tx.Create(nodeOf(fmt.Sprint("n", made))) })
			},
			"a node changes": func(*rapid.T) {
				all := slices.Collect(s.store.View().Nodes.All())
				if len(all) == 0 {
					rt.Skip()
				}
				old := all[draw("node", len(all)-1)]
				n := nodeOf(old.GetId())
				n.Meta = old.GetMeta()
				update(func(tx *store.Tx) error { return tx.Update(n) })
			},
			"tasks come": func(*rapid.T) {
				spec := &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: int64(draw("memory", 3))}}}
				endpoint := &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{}}
				if port := draw("port", 3); port > 1 {
					endpoint.Spec.Ports = []*swarmv1.PortConfig{{PublishMode: swarmv1.PortConfig_HOST, PublishedPort: uint32(port)}}
				}
				update(func(tx *store.Tx) error {
					for range 1 + draw("more", 4) {
						made++
						task := waiting(fmt.Sprint("t", made))
						task.Spec, task.Endpoint, task.SpecVersion = spec, endpoint, &swarmv1.Version{Index: uint64(made / 10 * 10)}
						task.ServiceId = fmt.Sprint("s", made)
						if err := tx.Create(task); err != nil {
							return err
						}
					}
					return nil
				})
			},
			"a task moves on": func(*rapid.T) {
				task := one()
				if !tasks.Occupies(task) {
					rt.Skip()
				}
				task.Status = &swarmv1.TaskStatus{State: rapid.SampledFrom([]swarmv1.TaskState{512, 576, 704}).Draw(rt, "state")}
				update(func(tx *store.Tx) error { return tx.Update(task) })
			},
			"a task is to end": func(*rapid.T) {
				task := one()
				task.DesiredState = swarmv1.TaskState_SHUTDOWN
				update(func(tx *store.Tx) error { return tx.Update(task) })
			},
			"a task is removed": func(*rapid.T) {
				task := one()
				update(func(tx *store.Tx) error { return tx.Delete(task) })
			},
			"the scheduler has its turn": func(*rapid.T) {
				if err := cs.catchUp(watch); err != nil {
					rt.Fatal(err)
				}
				for turn := 0; ; turn++ {
					r := cs.plan(s.store.View(), time.Now())
					if len(r.updates) == 0 {
						break
					}
					if turn == 10 {
						rt.Fatalf("after 10 plans there are still updates: %v", r.updates)
					}
					if err := s.apply(context.Background(), cs, r); err != nil {
						rt.Fatal(err)
					}
					if err := cs.catchUp(watch); err != nil {
						rt.Fatal(err)
					}
				}
				checkRoom(rt, s.store.View())
				rebuilt := newClusterState(s.store.View(), s.strategy, time.Now(), nil)
				if got, want := probe(cs), probe(rebuilt); !slices.Equal(got, want) {
					rt.Fatalf("nodes selected by the updated state: %v\nby a new state: %v", got, want)
				}
				if got := len(rebuilt.plan(s.store.View(), time.Now()).updates); got != 0 {
					rt.Fatalf("a new leader plans %d updates, want 0", got)
				}
			},
		})
	})
}

// probe returns the nodes on which tasks with various requirements would be placed.
func probe(cs *clusterState) (ids []string) {
	for _, memory := range []int64{0, 1, 2} {
		task := waiting("probe")
		task.Spec = &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: memory}}}
		task.Endpoint = &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{PublishMode: swarmv1.PortConfig_HOST, PublishedPort: 2 + uint32(memory)%2}}}}
		g := nodeset.NewGroup(task, nil, nodeset.Spread)
		places := cs.nodes.Place(g, 20, time.Now())
		for _, at := range places {
			ids = append(ids, at.Node.GetId())
		}
		ids = append(ids, "|")
		cs.nodes.Undo(g, places...)
	}
	return ids
}

func checkRoom(t *rapid.T, view *store.View) {
	for n := range view.Nodes.All() {
		left := n.GetDescription().GetResources().GetMemoryBytes()
		ports := map[uint32]bool{}
		for task := range view.Tasks.ByNode(n.GetId()) {
			if !tasks.Occupies(task) {
				continue
			}
			if tasks.Wanted(task) { // tasks that are stopping may exceed the resources of a node that has shrunk
				left -= task.GetSpec().GetResources().GetReservations().GetMemoryBytes()
			}
			for _, p := range task.GetEndpoint().GetSpec().GetPorts() {
				if ports[p.GetPublishedPort()] {
					t.Fatalf("two tasks on node %s use port %d", n.GetId(), p.GetPublishedPort())
				}
				ports[p.GetPublishedPort()] = true
			}
		}
		if left < 0 {
			t.Fatalf("tasks on node %s reserve %d more than its resources", n.GetId(), -left)
		}
	}
}
