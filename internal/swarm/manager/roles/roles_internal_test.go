package roles

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/leaktest"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// Whichever nodes are demoted or removed, successive leaders make the members match the nodes, and
// the quorum is always kept.
func TestReconcile_neverLosesTheQuorum(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		s := storetest.New(t)
		raft := &fakeRaft{members: members{}, leader: "n0"}
		stay := []string{}
		allAnswer := true
		for i := range rapid.IntRange(1, 7).Draw(rt, "members") {
			id := fmt.Sprintf("n%d", i)
			up := i == 0 || rapid.IntRange(0, 3).Draw(rt, "up") > 0
			allAnswer = allAnswer && up
			raft.members[id] = member(uint64(i+1), up)
			switch rapid.SampledFrom([]string{"stays", "demoted", "removed"}).Draw(rt, id) {
			case "stays":
				create(rt, s, node(id, manager, manager))
				stay = append(stay, id)
			case "demoted":
				create(rt, s, node(id, manager, worker))
			}
		}
		if !majority(raft.members) || len(stay) == 0 {
			rt.Skip("this swarm has or will have no quorum")
		}
		for range 2 * len(raft.members) {
			r := New(Config{Store: s, Raft: raft, NodeID: raft.leader})
			r.logged = make(map[string]string)
			r.reconcile(rt.Context())
			if !majority(raft.members) {
				rt.Fatalf("the members have no quorum: %v", raft.members)
			}
		}
		if got := slices.Sorted(maps.Keys(raft.members)); allAnswer && !slices.Equal(got, stay) {
			rt.Errorf("got members %v, want %v", got, stay)
		}
		for n := range s.View().Nodes.All() {
			if isMember := raft.members[n.GetId()] != nil; isMember != (n.GetRole() == manager) {
				rt.Errorf("member %v, but %v", isMember, n)
			}
		}
	})
}

// running runs Roles until the test ends.
func running(t *testing.T, s *store.Store, raft Raft) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- New(Config{Store: s, Raft: raft, NodeID: "self"}).Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// eventually blocks until the store is as wanted. If that never happens, the test times out.
func eventually(t *testing.T, s *store.Store, wanted func(*store.View) bool) {
	t.Helper()
	view, watch := s.Watch()
	defer watch.Close()
	for !wanted(view) {
		if _, err := watch.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
		view = s.View()
	}
}

func TestRun_promotesAndDemotesWhenASpecChanges(t *testing.T) {
	s := storetest.New(t)
	create(t, s, node("self", manager, manager), node("n", worker, worker))
	raft := &fakeRaft{members: members{"self": member(1, true)}, leader: "self"}
	running(t, s, raft)
	for _, role := range []swarmv1.NodeRole{manager, worker} {
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("n"))
			n.Spec = &swarmv1.NodeSpec{DesiredRole: role}
			return tx.Update(n)
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, s, func(v *store.View) bool { return v.Nodes.Get("n").GetRole() == role })
		if role == manager {
			raft.join("n", 2)
		}
	}
}

func TestRun_orphansTheTasksOfRemovedNodes(t *testing.T) {
	s := storetest.New(t)
	large := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: string(make([]byte, 100<<10))}}}
	for i := range 40 { // more than fit into a transaction
		on, state := "n", swarmv1.TaskState_RUNNING
		if i%4 == 1 {
			on = "removed-before"
		}
		if i%4 == 2 {
			state = swarmv1.TaskState_FAILED
		}
		create(t, s, &swarmv1.Task{Id: fmt.Sprint(i), NodeId: on, Spec: large, Status: &swarmv1.TaskStatus{State: state}})
	}
	create(t, s, &swarmv1.Task{Id: "alive", NodeId: "self", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}})
	n := node("n", worker, worker)
	create(t, s, node("self", manager, manager), n)
	running(t, s, &fakeRaft{members: members{"self": member(1, true)}, leader: "self"})
	if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Delete(n) }); err != nil {
		t.Fatal(err)
	}
	count := func(v *store.View, state swarmv1.TaskState) (n int) {
		for t := range v.Tasks.All() {
			if t.GetStatus().GetState() == state {
				n++
			}
		}
		return n
	}
	eventually(t, s, func(v *store.View) bool { return count(v, swarmv1.TaskState_ORPHANED) == 30 })
	if v := s.View(); count(v, swarmv1.TaskState_FAILED) != 10 || v.Tasks.Get("alive").GetStatus().GetState() != swarmv1.TaskState_RUNNING {
		t.Error("tasks that had ended or run on an existing node were orphaned")
	}
}
