package reconciler

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	stateNew      = swarmv1.TaskState_NEW
	stateAssigned = swarmv1.TaskState_ASSIGNED
	stateReady    = swarmv1.TaskState_READY
	stateRunning  = swarmv1.TaskState_RUNNING
	stateComplete = swarmv1.TaskState_COMPLETE
	stateShutdown = swarmv1.TaskState_SHUTDOWN
	stateFailed   = swarmv1.TaskState_FAILED
	stateRejected = swarmv1.TaskState_REJECTED
	stateRemove   = swarmv1.TaskState_REMOVE
	stateOrphaned = swarmv1.TaskState_ORPHANED
)

// swarm is a service with its tasks and nodes, in time that a test advances. Plans are applied to
// it as the orchestrator applies them to the store.
type swarm struct {
	t       testing.TB
	now     time.Time
	cluster *swarmv1.Cluster
	service *swarmv1.Service
	nodes   []*swarmv1.Node
	tasks   []*swarmv1.Task
	ran     map[string]Run
	again   time.Time
	names   int
	// says is the status message of running tasks.
	says string
	// blocked is whether an old task blocks the next one.
	blocked bool
	// zoneBlocked is whether the next task fits only in another zone meanwhile.
	zoneBlocked bool
	// unschedulable reports whether a task fits on no node. It may be nil.
	unschedulable func(*swarmv1.Task) bool
	// pendingReason is the error of those tasks, if it is not the usual one.
	pendingReason string
	// otherReplicas is whether drained nodes have replicas of other services that are to move.
	otherReplicas bool
	// heldBack is whether the start order keeps the new version from starting.
	heldBack bool
	// obstacle is why the service cannot have its previous spec.
	obstacle string
}

func newSwarm(t testing.TB, spec *swarmv1.ServiceSpec, nodes ...string) *swarm {
	w := &swarm{t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), ran: map[string]Run{}, says: extension.Ready.Message()}
	w.cluster = &swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{Orchestration: &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: 5}}}
	w.service = &swarmv1.Service{Id: "service", Spec: spec, SpecVersion: &swarmv1.Version{Index: 1}, JobStatus: &swarmv1.JobStatus{JobIteration: &swarmv1.Version{}}}
	for _, id := range nodes {
		w.nodes = append(w.nodes, readyNode(id))
	}
	return w
}

func readyNode(id string) *swarmv1.Node {
	return &swarmv1.Node{Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}}
}

func replicated(n uint64) *swarmv1.ServiceSpec {
	return &swarmv1.ServiceSpec{
		Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "web:1"}}},
		Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: n}},
	}
}

func global() *swarmv1.ServiceSpec {
	s := replicated(0)
	s.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	return s
}

func job(atOnce, total uint64) *swarmv1.ServiceSpec {
	s := replicated(0)
	s.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: atOnce, TotalCompletions: total}}
	return s
}

func globalJob() *swarmv1.ServiceSpec {
	s := replicated(0)
	s.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
	return s
}

func (w *swarm) node(id string) *swarmv1.Node {
	for _, n := range w.nodes {
		if n.GetId() == id {
			return n
		}
	}
	return nil
}

// Get, All and Blocks implement Nodes.
func (w *swarm) Get(id string) *swarmv1.Node    { return w.node(id) }
func (w *swarm) All() iter.Seq[*swarmv1.Node]   { return slices.Values(w.nodes) }
func (w *swarm) Blocks(_, _ *swarmv1.Task) bool { return w.blocked }

func (w *swarm) BlocksZone(_, _ *swarmv1.Task) bool { return w.zoneBlocked }

func (w *swarm) HasReplicas(string) bool       { return w.otherReplicas }
func (w *swarm) HasMovingReplicas(string) bool { return w.otherReplicas }

func (w *swarm) Stranded(t *swarmv1.Task) bool { return extension.Stranded(t.GetStatus()) }

func (w *swarm) input() Input {
	return Input{
		Now: w.now, Cluster: w.cluster, Service: w.service, Tasks: w.tasks, Nodes: w, Runs: w.ran,
		HeldBack: w.heldBack, RollbackObstacle: func(*swarmv1.Service) string { return w.obstacle },
		RolledBack: func(s *swarmv1.Service) (*swarmv1.ServiceSpec, *swarmv1.Version) {
			return skeplabel.KeepReplicas(s.GetPreviousSpec(), s.GetSpec()), s.GetPreviousSpecVersion()
		},
	}
}

// reconcile returns the plan without applying it.
func (w *swarm) reconcile() Plan { return Reconcile(w.input()) }

// plan computes a plan, applies it and returns it.
func (w *swarm) plan() Plan {
	w.t.Helper()
	p := w.reconcile()
	w.again = p.RequeueAt
	if p.Service != nil {
		w.service = p.Service
	}
	for _, s := range p.Changes {
		w.applyStep(s)
	}
	return p
}

func (w *swarm) applyStep(s *Change) {
	w.t.Helper()
	setDesiredState := func(t *swarmv1.Task, state swarmv1.TaskState) *swarmv1.Task {
		i := slices.Index(w.tasks, t)
		if i < 0 || (state <= t.GetDesiredState() && !extension.StopDeferred(t)) {
			w.t.Fatalf("the plan changes a missing task or lowers a desired state: %v to %v", t.GetDesiredState(), state)
		}
		w.tasks[i] = store.Copy(t)
		w.tasks[i].DesiredState = state
		return w.tasks[i]
	}
	if s.Start != nil {
		notes := extension.NotesOf(s.Start)
		notes.StopDeferred = false
		extension.SetNotes(setDesiredState(s.Start, tasks.RunState(w.service)), notes)
	}
	if tasks.WasAssigned(s.Discard) {
		setDesiredState(s.Discard, stateRemove)
	} else if s.Discard != nil {
		s.Delete = append(s.Delete, s.Discard)
	}
	if s.Place != nil && (s.Start != nil || s.Discard != nil) {
		w.t.Fatalf("a change has more than one of Place, Start and Discard: %+v", s)
	}
	for _, stop := range s.Stop {
		extension.SetNotes(setDesiredState(stop.Task, stateShutdown), stop.Notes)
	}
	for _, t := range s.Delete {
		i := slices.Index(w.tasks, t)
		if i < 0 {
			w.t.Fatalf("the plan removes a missing task")
		}
		w.tasks = slices.Delete(w.tasks, i, i+1)
	}
	if s.Place != nil {
		w.names++
		s.Place.Id = fmt.Sprintf("t%03d", w.names)
		s.Place.Meta = &swarmv1.Meta{CreatedAt: timestamppb.New(w.now)}
		w.tasks = append(w.tasks, s.Place)
	}
}

// settle applies plans until nothing is left to do at this time.
func (w *swarm) settle() {
	w.t.Helper()
	for range 20 {
		if p := w.plan(); p.Service == nil && len(p.Changes) == 0 {
			return
		}
	}
	w.t.Fatalf("plans do not converge:\n%s", w)
}

// pass advances the time, and applies all plans that become due.
func (w *swarm) pass(d time.Duration) {
	w.t.Helper()
	end := w.now.Add(d)
	for w.settle(); !w.again.IsZero() && !w.again.After(end); w.settle() {
		if w.again.After(w.now) {
			w.now = w.again
		}
	}
	w.now = end
	w.settle()
}

// report sets the status of a task, as a node or the scheduler would.
func (w *swarm) report(t *swarmv1.Task, state swarmv1.TaskState) *swarmv1.Task {
	w.t.Helper()
	i := slices.IndexFunc(w.tasks, func(other *swarmv1.Task) bool { return other.GetId() == t.GetId() })
	if i < 0 {
		w.t.Fatalf("task %s doesn't exist", t.GetId())
	}
	old := w.tasks[i]
	w.tasks[i] = store.Copy(old)
	w.tasks[i].Status = &swarmv1.TaskStatus{State: state, Timestamp: timestamppb.New(w.now)}
	if state == stateRunning {
		w.tasks[i].Status.Message = w.says
	}
	if tasks.Running(old) && tasks.EndedItself(w.tasks[i]) {
		w.ran[t.GetId()] = RunOf(old)
	}
	return w.tasks[i]
}

// work lets the scheduler and the nodes do all of their work at once: tasks are assigned, prepared,
// started and stopped. Among several suitable nodes, it takes the one with the fewest tasks.
func (w *swarm) work() {
	w.t.Helper()
	w.settle()
	for changed := true; changed; {
		changed = false
		for _, t := range slices.Clone(w.tasks) {
			changed = w.advance(t) || changed
		}
		w.settle()
	}
}

func (w *swarm) advance(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	if state < stateAssigned && w.unschedulable != nil && w.unschedulable(t) {
		w.report(t, swarmv1.TaskState_PENDING).Status.Err = cmp.Or(w.pendingReason, extension.NoNodeWait("", "").Text)
		return state == stateNew
	}
	if state < stateAssigned && t.GetNodeId() == "" && t.GetDesiredState() <= stateComplete {
		node := w.chooseNode()
		if node == "" {
			return false
		}
		i := slices.Index(w.tasks, t)
		t = store.Copy(t)
		t.NodeId = node
		w.tasks[i] = t
	}
	if n := w.node(t.GetNodeId()); tasks.NodeDown(n) {
		return false
	}
	switch wanted := t.GetDesiredState(); {
	case state > stateRunning, extension.StopDeferred(t):
		return false
	case wanted > stateComplete:
		w.report(t, stateShutdown)
	case wanted == stateReady && state < stateReady:
		w.report(t, stateReady)
	case wanted > stateReady && state < stateRunning:
		w.report(t, stateRunning)
	default:
		return false
	}
	return true
}

func (w *swarm) chooseNode() string {
	count := map[string]int{}
	for _, t := range w.tasks {
		if t.GetStatus().GetState() <= stateRunning {
			count[t.GetNodeId()]++
		}
	}
	var free []string
	for _, n := range w.nodes {
		if tasks.NodeKeepsTasks(n) && n.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE {
			free = append(free, n.GetId())
		}
	}
	if len(free) == 0 {
		return ""
	}
	return slices.MinFunc(free, func(a, b string) int { return cmp.Or(cmp.Compare(count[a], count[b]), cmp.Compare(a, b)) })
}

// String shows the tasks, each as SLOT NODE DESIRED/STATE, by slot, node and age.
func (w *swarm) String() string {
	out := ""
	for _, line := range w.show() {
		out += line + "\n"
	}
	return out
}

func (w *swarm) show() []string {
	all := slices.Clone(w.tasks)
	slices.SortFunc(all, func(a, b *swarmv1.Task) int {
		if w.service != nil && (w.service.GetSpec().GetGlobal() != nil || w.service.GetSpec().GetGlobalJob() != nil) {
			return cmp.Or(cmp.Compare(a.GetNodeId(), b.GetNodeId()), byAge(a, b))
		}
		return cmp.Or(cmp.Compare(a.GetSlot(), b.GetSlot()), byAge(a, b))
	})
	var lines []string
	for _, t := range all {
		lines = append(lines, fmt.Sprintf("%d %s %v/%v", t.GetSlot(), cmp.Or(t.GetNodeId(), "-"), t.GetDesiredState(), t.GetStatus().GetState()))
	}
	return lines
}

// expect fails the test if the tasks differ from want.
func (w *swarm) expect(want ...string) {
	w.t.Helper()
	if got := w.show(); !slices.Equal(got, want) {
		w.t.Fatalf("got the tasks\n%swant\n%s", w, lines(want))
	}
}

func lines(l []string) (out string) {
	for _, line := range l {
		out += line + "\n"
	}
	return out
}

// of returns the newest task of a slot, or of a node.
func (w *swarm) of(slot uint64, node ...string) *swarmv1.Task {
	w.t.Helper()
	var found *swarmv1.Task
	for _, t := range w.tasks {
		if t.GetSlot() == slot && (len(node) == 0 || t.GetNodeId() == node[0]) && (found == nil || byAge(found, t) < 0) {
			found = t
		}
	}
	if found == nil {
		w.t.Fatalf("no task in slot %d %v:\n%s", slot, node, w)
	}
	return found
}

// updateSpec changes the service as docker service update does.
func (w *swarm) updateSpec(change func(*swarmv1.ServiceSpec)) {
	s := store.Copy(w.service)
	s.PreviousSpec, s.PreviousSpecVersion = s.GetSpec(), s.GetSpecVersion()
	s.Spec = proto.Clone(s.GetSpec()).(*swarmv1.ServiceSpec)
	change(s.GetSpec())
	s.SpecVersion = &swarmv1.Version{Index: s.GetSpecVersion().GetIndex() + 1}
	s.UpdateStatus = nil
	if s.GetSpec().GetReplicatedJob() != nil || s.GetSpec().GetGlobalJob() != nil {
		s.JobStatus = &swarmv1.JobStatus{JobIteration: &swarmv1.Version{Index: s.GetJobStatus().GetJobIteration().GetIndex() + 1}}
	}
	w.service = s
}

// changeNode changes a node, or removes it if change is nil.
func (w *swarm) changeNode(id string, change func(*swarmv1.Node)) {
	i := slices.IndexFunc(w.nodes, func(n *swarmv1.Node) bool { return n.GetId() == id })
	if change == nil {
		w.nodes = slices.Delete(w.nodes, i, i+1)
		return
	}
	w.nodes[i] = proto.Clone(w.nodes[i]).(*swarmv1.Node)
	w.nodes[i].Meta = &swarmv1.Meta{UpdatedAt: timestamppb.New(w.now)}
	change(w.nodes[i])
}

func down(n *swarmv1.Node)  { n.Status.State = swarmv1.NodeStatus_DOWN }
func up(n *swarmv1.Node)    { n.Status.State = swarmv1.NodeStatus_READY }
func drain(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_DRAIN }
func pause(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_PAUSE }
func activate(n *swarmv1.Node) {
	n.Spec.Availability = swarmv1.NodeSpec_ACTIVE
}

func seconds(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }
