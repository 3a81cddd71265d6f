package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// running returns a service with a running task on each of the nodes, in slots from 1 on.
func running(service *swarmv1.ServiceSpec, nodes ...string) []store.Object {
	service.Annotations.Name = "web"
	service.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: uint64(len(nodes))}}
	all := []store.Object{&swarmv1.Service{Id: "web", Spec: service, SpecVersion: &swarmv1.Version{Index: 1}}}
	for i, node := range nodes {
		all = append(all, &swarmv1.Task{
			Id: fmt.Sprint("web.", i+1), ServiceId: "web", Slot: uint64(i + 1), NodeId: node, Spec: service.GetTask(), SpecVersion: &swarmv1.Version{Index: 1},
			DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Message: extension.Ready.Message(), Timestamp: timestamppb.Now()},
		})
	}
	return all
}

func openNode(id string) *swarmv1.Node {
	return &swarmv1.Node{
		Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{NanoCpus: 8e9, MemoryBytes: 8 << 30}},
	}
}

func movable(atOnce string, change ...func(*swarmv1.ServiceSpec)) *swarmv1.ServiceSpec {
	s := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.Rebalance: atOnce}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{}}},
	}
	for _, f := range change {
		f(s)
	}
	return s
}

func TestRebalance(t *testing.T) {
	mounting := func(m *swarmv1.Mount) func(*swarmv1.ServiceSpec) {
		return func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Mounts = []*swarmv1.Mount{m} }
	}
	for _, test := range []struct {
		name    string
		service *swarmv1.ServiceSpec
		on      string // a node for each task; node c has none of them
		want    string
	}{
		{"one at a time", movable("1"), "a a a b b b", "1 to c"},
		{"the default", movable(""), "a a a b b b", "1 to c"},
		{"two at a time", movable("2"), "a a a b b b", "2 to c"},
		{"no more than are too many", movable("9"), "a a a b b b", "2 to c"},
		{"it is balanced enough", movable("9"), "a b", ""},
		{"a single task", movable("1"), "a", ""},
		{"without the label", movable("false"), "a a a b b b", ""},
		{"with a volume", movable("1", mounting(&swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: "data"})), "a a a b b b", ""},
		{"with an anonymous volume", movable("1", mounting(&swarmv1.Mount{Type: swarmv1.Mount_VOLUME})), "a a a b b b", ""},
		{"with a directory of the node", movable("1", mounting(&swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: "/data"})), "a a a b b b", ""},
		{"a constraint", movable("1", func(s *swarmv1.ServiceSpec) {
			s.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.id!=c"}}
		}), "a a a b b b", ""},
	} {
		objects := append(running(test.service, strings.Fields(test.on)...), openNode("a"), openNode("b"), openNode("c"))
		s := storeWith(t, objects...)
		now := time.Now()
		cs := newClusterState(s.View(), nodeset.Spread, now, nil)
		if r := cs.plan(s.View(), now); len(r.moves) > 0 || !r.requeueAt.Equal(now.Add(settleTime)) {
			t.Errorf("%s: moved at once, or never: %v, %s", test.name, r.moves, r.requeueAt.Sub(now))
		}
		for range 2 { // a choice must not change the next one
			r := cs.plan(s.View(), now.Add(settleTime))
			to := map[string]int{}
			for _, m := range r.moves {
				to[m.to]++
			}
			got := ""
			for _, node := range slices.Sorted(maps.Keys(to)) {
				got += fmt.Sprintf("%d to %s", to[node], node)
			}
			if got != test.want {
				t.Errorf("%s: moves %s, want %s", test.name, got, test.want)
			}
			cs.rebalanceAt = now
		}
	}
}

func TestRebalance_waitsUntilADiskHasRoom(t *testing.T) {
	full := openNode("b")
	plugins := []*swarmv1.PluginDescription{extension.DiskNearlyFull.Plugin()}
	full.Description.Engine = &swarmv1.EngineDescription{Plugins: plugins}
	view := storeWith(t, append(running(movable("1"), "a", "a"), openNode("a"), full)...).View()
	now := time.Now()
	cs := newClusterState(view, nodeset.Spread, now.Add(-settleTime), nil)
	if moves := cs.plan(view, now).moves; len(moves) > 0 {
		t.Errorf("got the moves %v to a full disk", moves)
	}
	cs.onCommit(&store.Commit{Events: []store.Event{{Action: store.Update, Old: full, Object: openNode("b")}}}, now)
	if moves := cs.plan(view, now.Add(settleTime)).moves; len(moves) != 1 {
		t.Errorf("got the moves %v, want one to the disk that has room", moves)
	}
}

func storeWith(t *testing.T, objects ...store.Object) *store.Store {
	t.Helper()
	s := storetest.New(t)
	for _, o := range objects {
		if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(o) }); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestRebalance_doesNotWaitForATaskOnANodeThatIsDown(t *testing.T) {
	dead := openNode("dead")
	dead.Status.State = swarmv1.NodeStatus_DOWN
	lost := &swarmv1.Task{
		Id: "lost", ServiceId: "web", Slot: 1, NodeId: "dead",
		DesiredState: swarmv1.TaskState_SHUTDOWN, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
	}
	view := storeWith(t, append(running(movable("1"), "a", "a"), lost, dead, openNode("a"), openNode("new"))...).View()
	now := time.Now()
	if moves := newClusterState(view, nodeset.Spread, now, nil).plan(view, now.Add(settleTime)).moves; len(moves) != 1 {
		t.Errorf("got %d moves, want 1", len(moves))
	}
}

func TestStartMoves_staysWithinTheSizeOfATransaction(t *testing.T) {
	const replicas = 100
	large := movable("1000", func(s *swarmv1.ServiceSpec) {
		s.GetTask().GetContainer().Env = []string{"A=" + strings.Repeat("a", 50<<10)}
	})
	s := storeWith(t, running(large, slices.Repeat([]string{"a"}, replicas)...)...)
	var moves []move
	for task := range s.View().Tasks.All() {
		moves = append(moves, move{task, "b"})
	}
	err := New(Config{Store: s}).startMoves(t.Context(), moves)
	if started := s.View().Tasks.Len() - replicas; err != nil || started == 0 {
		t.Errorf("started %d moves: %v", started, err)
	}
}

func TestRebalance_followsTheServiceAsItIsNow(t *testing.T) {
	constrain := func(s *swarmv1.ServiceSpec) {
		s.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.id!=b"}}
	}
	for name, test := range map[string]struct {
		was, is *swarmv1.ServiceSpec
		state   swarmv1.UpdateStatus_UpdateState
		says    extension.Readiness
		moves   int
	}{
		"a new constraint":         {was: movable("1"), is: movable("1", constrain)},
		"a removed constraint":     {was: movable("1", constrain), is: movable("1"), moves: 1},
		"a paused update":          {was: movable("1"), is: movable("1"), state: swarmv1.UpdateStatus_PAUSED},
		"a port that stays closed": {was: movable("1"), is: movable("1"), says: extension.Awaited, moves: 1},
		"a new strategy": {was: movable("1"), is: movable("1", func(s *swarmv1.ServiceSpec) {
			s.Annotations.Labels[skeplabel.Strategy] = "binpack"
		})},
	} {
		objects := running(test.was, "a", "a")
		for _, o := range objects[1:] {
			o.(*swarmv1.Task).Status.Message = test.says.Message()
		}
		service := running(test.is, "a", "a")[0].(*swarmv1.Service)
		service.SpecVersion.Index, service.UpdateStatus = 2, &swarmv1.UpdateStatus{State: test.state}
		view := storeWith(t, append(objects[1:], service, openNode("a"), openNode("b"))...).View()
		now := time.Now()
		moves := newClusterState(view, nodeset.Spread, now, nil).plan(view, now.Add(time.Hour)).moves
		if len(moves) != test.moves {
			t.Errorf("%s: got %d moves, want %d", name, len(moves), test.moves)
		}
	}
}

func TestRebalance_evensOutZonesBeforeNodes(t *testing.T) {
	zone := &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"}}
	for on, want := range map[string]string{
		"a1 a1 a1 a1 a2 a2 a2 b1 b1 b1": "b1 b1 a2",
		"a1 a1 a2 a2 b1 b1":             "b1",
		"a1 a2 b1 b1":                   "",
		"a1 a2 a2 b1 b1":                "",
		"a1 a1 b1 b1":                   "a2",
		"a1 b1 b1":                      "a2",
	} {
		objects := running(movable("9", func(s *swarmv1.ServiceSpec) {
			s.Task.Placement = &swarmv1.Placement{Preferences: []*swarmv1.PlacementPreference{{Preference: zone}}}
		}), strings.Fields(on)...)
		for _, id := range []string{"a1", "a2", "b1"} {
			n := openNode(id)
			n.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{"zone": id[:1]}}
			objects = append(objects, n)
		}
		if got := targetsAt(storeWith(t, objects...).View(), settleTime); got != want {
			t.Errorf("tasks on %s move to %q, want %q", on, got, want)
		}
	}
}

func TestRebalance_avoidsANodeForAWhileAfterAFailedMove(t *testing.T) {
	objects := running(movable("1"), "a", "a", "a")
	failed := store.Copy(objects[1].(*swarmv1.Task))
	failed.Id, failed.NodeId, failed.DesiredState = "failed", "b", swarmv1.TaskState_SHUTDOWN
	failed.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
	failed.ServiceAnnotations = movable("1").GetAnnotations()
	extension.SetNotes(failed, extension.TaskNotes{Replaces: "web.1"})
	objects = append(objects, failed, openNode("a"), openNode("b"))

	s := storeWith(t, objects...)
	view, now := s.View(), time.Now()
	r := newClusterState(view, nodeset.Spread, now, nil).plan(view, now.Add(settleTime))
	if len(r.moves) > 0 || r.requeueAt.IsZero() {
		t.Errorf("tasks move at once, or never: %v, again at %v", r.moves, r.requeueAt)
	}
	cs := newClusterState(view, nodeset.Spread, now, nil)
	cs.onTaskChange(failed, nil, now)
	pruned := storeWith(t, append(running(movable("1"), "a", "a", "a"), openNode("a"), openNode("b"))...).View()
	if moves := cs.plan(pruned, now.Add(settleTime)).moves; len(moves) > 0 {
		t.Errorf("tasks move once the failed one has left the history: %v", moves)
	}
	if got := targetsAt(view, retryTime); got != "b" {
		t.Errorf("later, tasks move to %q, want b", got)
	}
	if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(openNode("c")) }); err != nil {
		t.Fatal(err)
	}
	if got := targetsAt(s.View(), settleTime); got != "c" {
		t.Errorf("with another node, tasks move to %q, want c", got)
	}
}

// targetsAt returns the nodes to which tasks move when the scheduler has run for some time.
func targetsAt(view *store.View, after time.Duration) string {
	var to []string
	now := time.Now()
	for _, m := range newClusterState(view, nodeset.Spread, now, nil).plan(view, now.Add(after)).moves {
		to = append(to, m.to)
	}
	return strings.Join(to, " ")
}
