package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// invariants checks what must always hold. It is called for every transaction as it is committed,
// and for every container that starts or is stopped.
type invariants struct {
	transcript *transcript
	truth      func() *store.View
	storage    *storage
	// unreliablePulls is set while random faults are injected.
	unreliablePulls atomic.Bool

	mu            sync.Mutex         // guards the fields below
	engines       map[string]*engine // by node
	breaches      []string
	unreachable   map[string]bool         // tasks that others need not wait for: their node was down or removed, or they were evicted
	stopRequested map[string]time.Time    // when tasks got a stop request
	displaced     map[string]time.Time    // when a record that made a task stop was last in force
	changed       map[string]time.Time    // when a node was last changed
	excluded      map[string]time.Time    // when a node was last drained or down
	allocated     map[string]string       // which task has an address or port
	restarts      map[slotKey]uint64      // replacements of failed tasks under the current spec
	followed      map[string]bool         // failed tasks that are counted in restarts
	unstarted     map[string]bool         // successors that were stopped or removed before they were allowed to start
	prepared      map[string]bool         // tasks that have been READY or RUNNING
	versions      map[slotKey]uint64      // the spec version of the last task of a slot
	updates       map[string]*updateState // by service
	served        map[string]bool         // tasks that have run without being known to refuse connections
	foundRoom     map[string]time.Time    // when tasks that fitted nowhere got a node
	requested     map[serviceVersion]bool // versions that a user has asked to replace
	updatedAt     map[string]time.Time    // when a service last got another spec
	clocks        map[string]clock        // by job
	order         orderState
	before        *store.View    // as of the previous transaction
	counts        map[string]int // how often the situations of some checks have occurred
}

func newInvariants(t *transcript) *invariants {
	return &invariants{
		transcript: t, engines: map[string]*engine{}, unreachable: map[string]bool{},
		displaced:     map[string]time.Time{},
		stopRequested: map[string]time.Time{}, changed: map[string]time.Time{}, excluded: map[string]time.Time{},
		prepared: map[string]bool{}, unstarted: map[string]bool{}, served: map[string]bool{},
		allocated: map[string]string{}, restarts: map[slotKey]uint64{}, followed: map[string]bool{},
		versions: map[slotKey]uint64{}, updates: map[string]*updateState{}, requested: map[serviceVersion]bool{},
		updatedAt: map[string]time.Time{}, clocks: map[string]clock{}, counts: map[string]int{},
		foundRoom: map[string]time.Time{},
		order: orderState{
			ready: map[string]bool{}, readyAt: map[string]time.Time{}, jobAt: map[string]time.Time{},
			started: map[string]bool{},
		},
	}
}

func (r *invariants) know(e *engine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.engines[e.node] = e
}

func (r *invariants) violation(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.transcript.logf("BROKEN: %s", text)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.breaches = append(r.breaches, text)
}

// checkCauses checks that each error of a task is stored with its cause, and that its text alone means the same.
func (r *invariants) checkCauses(c *store.Commit) {
	for _, e := range c.Events {
		t, _ := e.Object.(*swarmv1.Task)
		s := t.GetStatus()
		if s.GetErr() == "" || extension.NoticeOf(s) != "" {
			continue
		}
		ofText := extension.CauseOf(&swarmv1.TaskStatus{State: s.GetState(), Message: s.GetMessage(), Err: s.GetErr()})
		if extension.CauseOf(s) != s.GetCause() || ofText.MainKind() != s.GetCause().MainKind() {
			r.violation("task %s has the status %v, and its text means %v", t.GetId(), s, ofText)
		}
	}
}

// onCommit is called for each transaction.
func (r *invariants) onCommit(c *store.Commit) {
	r.transcript.commit(c)
	view := r.truth()
	r.storage.onCommit(view, c)
	r.checkCauses(c)
	var broken []string
	r.mu.Lock()
	r.order.noteReady(cmp.Or(r.before, view))
	r.order.noteReady(view)
	before := cmp.Or(r.before, view)
	r.before = view
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Resource:
			for t := range before.Tasks.All() {
				if tasks.Running(t) && isDisplaced(before, t) {
					r.displaced[t.GetId()] = time.Now()
				}
			}
		case *swarmv1.Node:
			r.changed[o.GetId()] = time.Now()
			if old, _ := e.Old.(*swarmv1.Node); tasks.Availability(old) == swarmv1.NodeSpec_DRAIN || old.GetStatus().GetState() == swarmv1.NodeStatus_DOWN {
				r.excluded[o.GetId()] = time.Now()
			}
			if e.Action == store.Remove || o.GetStatus().GetState() == swarmv1.NodeStatus_DOWN {
				for t := range view.Tasks.ByNode(o.GetId()) {
					r.unreachable[t.GetId()] = true
				}
			}
		case *swarmv1.Service:
			if e.Action != store.Remove {
				old, _ := e.Old.(*swarmv1.Service)
				broken = append(broken, r.checkService(old, o)...)
				broken = append(broken, checkCompletion(view, old, o)...)
			}
		case *swarmv1.Task:
			old, _ := e.Old.(*swarmv1.Task)
			if e.Action == store.Remove {
				old, o = o, nil
			}
			if o != nil && (extension.Evicted(o.GetStatus()) || view.Nodes.Get(o.GetNodeId()).GetStatus().GetState() == swarmv1.NodeStatus_DOWN) {
				r.unreachable[o.GetId()] = true
			}
			if tasks.Prepared(o) && !tasks.Ended(o) {
				r.prepared[o.GetId()] = true
			}
			if tasks.Running(o) && extension.ReadinessOf(o.GetStatus()) != extension.Awaited {
				r.served[o.GetId()] = true
			}
			if extension.Unschedulable(old.GetStatus()) && tasks.WasAssigned(o) {
				r.foundRoom[o.GetId()] = time.Now()
			}
			if o.GetDesiredState() == swarmv1.TaskState_REMOVE {
				delete(r.restarts, slotKeyOf(o)) // a slot that was removed starts counting at zero
			}
			if _, known := r.stopRequested[o.GetId()]; o != nil && !known && !tasks.Wanted(o) {
				r.stopRequested[o.GetId()] = time.Now()
			}
			broken = append(broken, r.checkSilence(view, old, o)...)
			broken = append(broken, r.checkAllocations(old, o)...)
			if o.GetStatus().GetState() == swarmv1.TaskState_ASSIGNED && old.GetStatus().GetState() < swarmv1.TaskState_ASSIGNED {
				broken = append(broken, overcommitted(view, o)...)
				broken = append(broken, r.checkStartOrder(view, o)...)
			}
		}
	}
	broken = append(broken, r.checkUpdates(view, c)...)
	r.mu.Unlock()
	for _, b := range broken {
		r.violation("%s", b)
	}
}

// checkService checks a change of a service. old is nil for a new one.
func (r *invariants) checkService(old, s *swarmv1.Service) (broken []string) {
	resumed := old.GetUpdateStatus() != nil && s.GetUpdateStatus() == nil
	newSpec := old.GetSpecVersion().GetIndex() != s.GetSpecVersion().GetIndex()
	if resumed || newSpec { // a user has requested another attempt
		maps.DeleteFunc(r.restarts, func(p slotKey, _ uint64) bool { return p.service == s.GetId() })
	}
	if newSpec {
		r.updatedAt[s.GetId()] = time.Now()
	}
	hasNewContent := extension.UpdateReason(s) == swarmv1.UpdateStatus_NEW_CONTENT
	requested := old == nil || r.requested[versionOf(old)] || hasNewContent && newSpec
	if !requested {
		broken = r.checkUnrequested(old, s)
	}
	if tasks.IsJob(s) {
		broken = append(broken, r.checkSchedule(old, s, requested)...)
	}
	return broken
}

// wasJustExcluded reports whether a plan may be from before the node of a task came back.
func (r *invariants) wasJustExcluded(t *swarmv1.Task) bool {
	return time.Since(r.excluded[t.GetNodeId()]) < time.Second
}

// checkAllocations checks that no address or port is allocated twice at a time.
func (r *invariants) checkAllocations(old, t *swarmv1.Task) (broken []string) {
	if extension.Predecessor(old) != "" && !tasks.Wanted(t) {
		r.unstarted[old.GetId()] = true
	}
	if tasks.Occupies(old) {
		for what := range r.allocations(old) {
			if r.allocated[what] == old.GetId() {
				delete(r.allocated, what)
			}
		}
	}
	if tasks.Occupies(t) {
		for what := range r.allocations(t) {
			if other := r.allocated[what]; other != "" {
				broken = append(broken, fmt.Sprintf("%s is given to %s while %s has it", what, taskName(t), other))
			}
			r.allocated[what] = t.GetId()
		}
	}
	return broken
}

// overcommitted checks that a node gets no task for which it lacks memory. Of a task and the successor that
// waits for its end, only the larger one counts.
func overcommitted(view *store.View, t *swarmv1.Task) []string {
	var taken int64
	for other := range view.Tasks.ByNode(t.GetNodeId()) {
		if !tasks.Occupies(other) {
			continue
		}
		taken += reserved(other)
		notes := extension.NotesOf(other)
		old := view.Tasks.Get(notes.Succeeds)
		waits := extension.Predecessor(other) != "" || notes.Unstarted
		if waits && tasks.Occupies(old) && old.GetNodeId() == t.GetNodeId() {
			taken -= min(reserved(old), reserved(other))
		}
	}
	if taken > nodeMemory && reserved(t) > 0 {
		return []string{fmt.Sprintf("%s goes to %s, which has given away %d MiB then", taskName(t), t.GetNodeId(), taken>>20)}
	}
	return nil
}

func reserved(t *swarmv1.Task) int64 {
	return t.GetSpec().GetResources().GetReservations().GetMemoryBytes()
}

// allocations returns the addresses and host ports of a task. A successor has its ports once it may start.
func (r *invariants) allocations(t *swarmv1.Task) map[string]bool {
	all := map[string]bool{}
	for _, a := range t.GetNetworks() {
		for _, address := range a.GetAddresses() {
			all[a.GetNetwork().GetId()+" "+address] = true
		}
	}
	if extension.Predecessor(t) != "" || r.unstarted[t.GetId()] {
		return all
	}
	for _, p := range t.GetEndpoint().GetPorts() {
		if p.GetPublishMode() == swarmv1.PortConfig_HOST && p.GetPublishedPort() != 0 {
			all[fmt.Sprintf("port %d of %s", p.GetPublishedPort(), t.GetNodeId())] = true
		}
	}
	return all
}

// onStart is called when a container starts. The package's documentation says what may run beside
// it.
func (r *invariants) onStart(at *engine, t *swarmv1.Task) {
	r.transcript.logf("%s runs on %s", taskName(t), at.node)
	if t.GetServiceId() == "" {
		return
	}
	var beside []*swarmv1.Task
	r.mu.Lock()
	engines := maps.Clone(r.engines)
	r.mu.Unlock()
	for _, e := range engines {
		for _, other := range e.runs() {
			if other.GetId() != t.GetId() && slotKeyOf(other) == slotKeyOf(t) {
				beside = append(beside, other)
			}
		}
	}
	if len(beside) == 0 {
		return
	}
	view := r.truth()
	r.mu.Lock()
	allowed := 0
	s := view.Services.Get(t.GetServiceId())
	mayStartFirst := s == nil || startsFirst(s.GetSpec()) || startsFirst(s.GetPreviousSpec())
	if mayStartFirst || moves(t) || slices.ContainsFunc(beside, moves) {
		allowed = 1
	}
	text := ""
	for _, other := range beside {
		hasReturned := extension.StopDeferred(view.Tasks.Get(other.GetId())) && other.GetNodeId() == at.node
		if (r.unreachable[other.GetId()] && !hasReturned) || r.unreachable[t.GetId()] {
			continue
		}
		if tasksite.TakenOver(view, other) { // its lease has expired, which the rule of one writer checks
			continue
		}
		if since, ok := r.stopRequested[other.GetId()]; ok && time.Since(since) >= stopTimeout {
			continue
		}
		allowed--
		text += " " + taskName(other)
	}
	r.mu.Unlock()
	if allowed < 0 {
		r.violation("%s runs beside%s", taskName(t), text)
	}
}

// moves reports whether a task was started to take the place of one on another node.
func moves(t *swarmv1.Task) bool { return extension.NotesOf(t).Replaces != "" }

// stopTimeout is how long a new task waits for the previous one to stop.
const stopTimeout = time.Minute

func startsFirst(s *swarmv1.ServiceSpec) bool {
	return s.GetUpdate().GetOrder() == swarmv1.UpdateConfig_START_FIRST || s.GetRollback().GetOrder() == swarmv1.UpdateConfig_START_FIRST
}

// slotKey identifies a slot, in which a service has one task at a time.
type slotKey struct {
	service string
	slot    uint64
	node    string // global services only
}

func slotKeyOf(t *swarmv1.Task) slotKey {
	p := slotKey{service: t.GetServiceId(), slot: t.GetSlot()}
	if global(t) {
		p.node = t.GetNodeId()
	}
	return p
}

func global(t *swarmv1.Task) bool {
	return t.GetServiceAnnotations().GetLabels()["global"] != ""
}

// onStop is called before a container is stopped or removed. It checks that the container should
// not be running.
func (r *invariants) onStop(at *engine, id, how string) {
	runs := false
	for _, other := range at.Running() {
		runs = runs || other == id
	}
	if !runs {
		return
	}
	view := r.truth()
	t := view.Tasks.Get(id)
	if t != nil && view.Nodes.Get(at.node) != nil && tasks.Kept(t) && !tasks.Ended(t) {
		r.violation("%s is %s on %s, and should run", taskName(t), how, at.node)
	}
}
