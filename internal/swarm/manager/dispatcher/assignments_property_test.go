package dispatcher_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

// After any sequence of task changes, new streams and new leaders, a node that has received all
// messages has the tasks that the store assigns to it.
func TestAssignments_matchTheStoreAfterAnyChanges(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		s := storetest.New(t)
		must := func(err error) {
			if err != nil {
				rt.Fatalf("%v", err)
			}
		}
		write := func(f func(tx *store.Tx) error) { must(s.Update(t.Context(), f)) }
		secrets := []string{"s0", "s1", "s2"}
		write(func(tx *store.Tx) error {
			for _, id := range secrets {
				for _, o := range secret(id) {
					must(tx.Create(o))
				}
			}
			must(tx.Create(&swarmv1.Cluster{Id: "c", Spec: longHeartbeatPeriod, RootCa: &swarmv1.RootCA{CaCert: []byte("root")}}))
			return tx.Create(&swarmv1.Node{Id: "n0"})
		})
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
		stop := run(t, d)
		a := join(rt, d, "n0")
		a.next()
		defer func() { stop() }()

		made := 0
		make := func(state swarmv1.TaskState, nodeID string, needs ...string) string {
			made++
			id := fmt.Sprint("t", made)
			write(func(tx *store.Tx) error { return tx.Create(task(id, nodeID, state, needs...)) })
			return id
		}
		states := rapid.SampledFrom([]swarmv1.TaskState{newTask, assigned, running, failed, orphaned})
		// any returns one of the tasks, or nil.
		any := func(rt *rapid.T) *swarmv1.Task {
			return s.View().Tasks.Get(fmt.Sprint("t", rapid.IntRange(1, max(made, 1)).Draw(rt, "task")))
		}
		edit := func(old *swarmv1.Task, f func(*swarmv1.Task)) {
			if old != nil {
				write(func(tx *store.Tx) error {
					n := store.Copy(tx.Tasks.Get(old.GetId()))
					f(n)
					return tx.Update(n)
				})
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"create": func(rt *rapid.T) {
				make(states.Draw(rt, "state"), rapid.SampledFrom([]string{"n0", "n0", "n1"}).Draw(rt, "node"),
					rapid.SliceOfNDistinct(rapid.SampledFrom(secrets), 0, 3, rapid.ID).Draw(rt, "secrets")...)
			},
			"manager": func(rt *rapid.T) {
				state := states.Draw(rt, "state")
				edit(any(rt), func(n *swarmv1.Task) {
					if state > n.GetStatus().GetState() {
						n.Status = &swarmv1.TaskStatus{State: state}
					}
				})
			},
			"order": func(rt *rapid.T) { edit(any(rt), func(n *swarmv1.Task) { n.DesiredState++ }) },
			"delete": func(rt *rapid.T) {
				if old := any(rt); old != nil {
					write(func(tx *store.Tx) error { return tx.Delete(old) })
				}
			},
			"report": func(rt *rapid.T) {
				if old := any(rt); old.GetNodeId() == "n0" && old.GetStatus().GetState() >= assigned {
					state := rapid.SampledFrom([]swarmv1.TaskState{running, failed}).Draw(rt, "state")
					must(a.report(d, old.GetId(), &swarmv1.TaskStatus{State: state}))
					await(rt, s, func(v *store.View) bool { return v.Tasks.Get(old.GetId()).GetStatus().GetState() >= state })
				}
			},
			"ask again": func(rt *rapid.T) {
				a.stream.hangUp()
				<-a.stream.ended
				a = ask(rt, d, "n0", a.session)
				a.next()
			},
			"new leader": func(rt *rapid.T) {
				stop()
				<-a.stream.ended
				d = dispatcher.New(dispatcher.Config{Store: s, Members: members})
				stop = run(t, d)
				a = join(rt, d, "n0")
				a.next()
			},
			"": func(rt *rapid.T) {
				a.t = rt
				// The message with the newest task includes all earlier changes.
				for last := make(assigned, "n0"); a.tasks[last] == nil; {
					a.next()
				}
				checkAssignments(rt, a, s.View())
			},
		})
	})
}

func checkAssignments(t *rapid.T, a *worker, v *store.View) {
	t.Helper()
	tasks, needs := 0, map[string]bool{}
	for want := range v.Tasks.ByNode("n0") {
		state := want.GetStatus().GetState()
		if state < assigned || state == orphaned {
			continue
		}
		tasks++
		got := a.tasks[want.GetId()]
		if got == nil || got.GetDesiredState() != want.GetDesiredState() || !proto.Equal(got.GetSpec(), want.GetSpec()) {
			t.Fatalf("got task %v, want %v", got, want)
		}
		for _, s := range want.GetSpec().GetContainer().GetSecrets() {
			if state <= running {
				needs[s.GetSecretId()] = true
			}
		}
	}
	if len(a.tasks) != tasks {
		t.Fatalf("the node has %d tasks, want %d", len(a.tasks), tasks)
	}
	if len(a.secrets) != len(needs) || len(a.configs) != len(needs) {
		t.Fatalf("the node has %d secrets and %d configs, want %d of each", len(a.secrets), len(a.configs), len(needs))
	}
	for id := range needs {
		if a.secrets[id] == nil || a.configs["of "+id] == nil {
			t.Fatalf("the node lacks the secret %s", id)
		}
	}
}
