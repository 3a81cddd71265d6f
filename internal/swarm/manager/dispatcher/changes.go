package dispatcher

import (
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// maxChanged is how many changed tasks are recorded for a node whose stream is blocked. Beyond it,
// all tasks of the node are compared.
const maxChanged = 10_000

// taskChanges groups changed tasks by node. A node whose stream is blocked costs at most the IDs of
// its tasks.
type taskChanges struct {
	limit int        // maxChanged
	mu    sync.Mutex // guards the fields below, and the fields of each nodeChanges but its channels
	nodes map[string]*nodeChanges
}

// nodeChanges collects the changed tasks of one node since the last call of take.
type nodeChanges struct {
	pending  wake.Signal   // there are changes to take
	replaced chan struct{} // closed when another stream of the node has subscribed
	resync   bool          // compare all tasks of the node
	// changed has the version of each task's last change that the node must receive, by task ID.
	// The version is 0 if only the task's dependencies have to be released: it has ended, as the
	// node itself has reported.
	changed map[string]uint64
}

func newTaskChanges() *taskChanges {
	return &taskChanges{limit: maxChanged, nodes: map[string]*nodeChanges{}}
}

// subscribe starts to collect changes for a node, beginning with a full comparison. It replaces an
// earlier subscription. The caller must call unsubscribe.
func (m *taskChanges) subscribe(nodeID string) *nodeChanges {
	b := &nodeChanges{pending: wake.New(), replaced: make(chan struct{}), resync: true}
	b.pending.Notify()
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.nodes[nodeID]; old != nil {
		close(old.replaced)
	}
	m.nodes[nodeID] = b
	return b
}

func (m *taskChanges) unsubscribe(nodeID string, b *nodeChanges) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.nodes[nodeID] == b {
		delete(m.nodes, nodeID)
	}
}

// take returns the changes collected so far and resets them. The caller must take the store view
// that it reads them with afterwards.
func (m *taskChanges) take(b *nodeChanges) (changed map[string]uint64, all bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed, all = b.changed, b.resync
	b.changed, b.resync = nil, false
	return changed, all
}

// add distributes a commit to its nodes. It holds the lock throughout, so that a stream woken by
// one event of the commit takes all of them.
func (m *taskChanges) add(commit *store.Commit) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range commit.Events {
		if t, ok := e.Object.(*swarmv1.Task); ok {
			if b := m.nodes[t.GetNodeId()]; b != nil && b.add(e, t, m.limit) {
				b.pending.Notify()
			}
		}
	}
}

// resyncAll makes all nodes compare all tasks, after events were missed.
func (m *taskChanges) resyncAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range m.nodes {
		b.requireResync()
		b.pending.Notify()
	}
}

// add reports whether the event matters to the node.
func (b *nodeChanges) add(e store.Event, t *swarmv1.Task, limit int) bool {
	old, _ := e.Old.(*swarmv1.Task)
	version := t.GetMeta().GetVersion().GetIndex()
	switch {
	case !assigned(t) && !assigned(old):
		return false
	case old != nil && assigned(t) == assigned(old) && sameAssignment(old, t):
		if activeDependencies(t) == activeDependencies(old) {
			return false
		}
		version = 0
	}
	switch {
	case b.resync:
	case len(b.changed) == limit:
		b.requireResync()
	default:
		if b.changed == nil {
			b.changed = map[string]uint64{}
		}
		b.changed[t.GetId()] = max(b.changed[t.GetId()], version)
	}
	return true
}

func (b *nodeChanges) requireResync() {
	b.resync, b.changed = true, nil
}

// sameAssignment reports whether two versions of a task differ only in status, which comes from the
// node itself. Stored messages are immutable and shared between versions, so comparing pointers is
// enough: equal messages with different pointers only cost a redundant update.
func sameAssignment(a, b *swarmv1.Task) bool {
	return a.DesiredState == b.DesiredState &&
		a.Spec == b.Spec &&
		a.Endpoint == b.Endpoint &&
		a.Annotations == b.Annotations &&
		a.ServiceAnnotations == b.ServiceAnnotations &&
		a.LogDriver == b.LogDriver &&
		a.SpecVersion == b.SpecVersion &&
		a.JobIteration == b.JobIteration &&
		a.Slot == b.Slot && a.ServiceId == b.ServiceId &&
		sameSlice(a.Networks, b.Networks) &&
		sameSlice(a.AssignedGenericResources, b.AssignedGenericResources) &&
		sameSlice(a.Volumes, b.Volumes)
}

func sameSlice[T any](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}
