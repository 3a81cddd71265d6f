package dispatcher

import (
	"iter"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	update = swarmv1.AssignmentChange_UPDATE
	remove = swarmv1.AssignmentChange_REMOVE
)

// sentState is what a node has received over its current stream.
type sentState struct {
	nodeID       string
	tasks        map[string]sentTask
	dependencies map[dependency]*dependencyState
}

type sentTask struct {
	version uint64 // last version sent
	// dependencies is the spec that names the task's secrets and configs. It is nil if the task
	// needs none, or has ended.
	dependencies *swarmv1.TaskSpec
}

// dependency identifies a secret or config.
type dependency struct {
	kind store.Kind
	id   string
}

type dependencyState struct {
	tasks int    // number of tasks that need it
	sent  uint64 // the version that the node has; 0 for none
}

// newSentState is not inlined: that would double the stacks of thousands of blocked stream
// handlers.
//
//go:noinline
func newSentState(nodeID string) *sentState {
	return &sentState{nodeID: nodeID, tasks: map[string]sentTask{}, dependencies: map[dependency]*dependencyState{}}
}

// assigned reports whether a task is sent to its node. Orphaned tasks are not: a node that
// reconnects must remove them.
func assigned(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return t.GetNodeId() != "" && state >= swarmv1.TaskState_ASSIGNED && state != swarmv1.TaskState_ORPHANED
}

// activeDependencies returns the task's spec while the task needs secrets or configs, else nil.
func activeDependencies(t *swarmv1.Task) *swarmv1.TaskSpec {
	if tasks.Occupies(t) {
		for range dependenciesOf(t.GetSpec()) {
			return t.GetSpec()
		}
	}
	return nil
}

func dependenciesOf(spec *swarmv1.TaskSpec) iter.Seq[dependency] {
	return func(yield func(dependency) bool) {
		for _, s := range spec.GetContainer().GetSecrets() {
			if !yield(dependency{store.KindSecret, s.GetSecretId()}) {
				return
			}
		}
		for _, c := range spec.GetContainer().GetConfigs() {
			if !yield(dependency{store.KindConfig, c.GetConfigId()}) {
				return
			}
		}
		for _, r := range spec.GetResourceReferences() {
			kind, ok := map[swarmv1.ResourceType]store.Kind{
				swarmv1.ResourceType_SECRET: store.KindSecret, swarmv1.ResourceType_CONFIG: store.KindConfig,
			}[r.GetResourceType()]
			if ok && !yield(dependency{kind, r.GetResourceId()}) {
				return
			}
		}
	}
}

// allTasks returns the IDs of the tasks that the node has or should have, each with its current
// version.
func (n *sentState) allTasks(view *store.View) map[string]uint64 {
	all := make(map[string]uint64, len(n.tasks))
	for id := range n.tasks {
		all[id] = 0
	}
	for t := range view.Tasks.ByNode(n.nodeID) {
		all[t.GetId()] = t.GetMeta().GetVersion().GetIndex()
	}
	return all
}

// withDigest returns the task with the digest of its resolved image in the image's name. Docker Engines
// know only that.
func withDigest(t *swarmv1.Task) *swarmv1.Task {
	exact := extension.NameWithDigest(extension.ResolvedImage(t.GetSpec().GetContainer()))
	if exact == "" {
		return t
	}
	container := swarmv1.Shallow(t.GetSpec().GetContainer())
	container.Image = exact
	t = swarmv1.Shallow(t)
	t.Spec = swarmv1.Shallow(t.GetSpec())
	t.Spec.Runtime = &swarmv1.TaskSpec_Container{Container: container}
	return t
}

// withoutDeferredStop returns a task with the desired state that its node is to see.
func withoutDeferredStop(t *swarmv1.Task) *swarmv1.Task {
	if !extension.StopDeferred(t) {
		return t
	}
	t = swarmv1.Shallow(t)
	t.DesiredState = swarmv1.TaskState_RUNNING
	if t.GetJobIteration() != nil {
		t.DesiredState = swarmv1.TaskState_COMPLETE
	}
	return t
}

// diff returns the changes that bring the node up to date with view for the tasks in changed, and
// records them as sent. A task that the node has is sent again only if it has changed since.
// Secrets and configs come before the tasks that need them. Tasks that stop come before the others, so that
// a node knows of a volume's old writer before it starts the new one, even if the changes need several messages.
func (n *sentState) diff(view *store.View, changed map[string]uint64) []*swarmv1.AssignmentChange {
	var stops, others []*swarmv1.AssignmentChange
	touched := map[dependency]struct{}{}
	for id, version := range changed {
		t, had := withoutDeferredStop(view.Tasks.Get(id)), n.tasks[id]
		_, has := n.tasks[id]
		now := had
		switch wanted := t != nil && t.GetNodeId() == n.nodeID && assigned(t); {
		case wanted:
			if !has || version > had.version {
				change := changeOf(update, &swarmv1.Assignment{Item: &swarmv1.Assignment_Task{Task: withDigest(t)}})
				if tasks.Wanted(t) && tasks.Occupies(t) {
					others = append(others, change)
				} else {
					stops = append(stops, change)
				}
				now.version = t.GetMeta().GetVersion().GetIndex()
			}
			now.dependencies = activeDependencies(t)
			n.tasks[id] = now
		case has:
			gone := &swarmv1.Assignment_Task{Task: &swarmv1.Task{Id: id}}
			stops = append(stops, changeOf(remove, &swarmv1.Assignment{Item: gone}))
			now.dependencies = nil
			delete(n.tasks, id)
		}
		if now.dependencies != had.dependencies {
			n.addReferences(now.dependencies, 1, touched)
			n.addReferences(had.dependencies, -1, touched)
		}
	}
	before, after := n.updateDependencies(view, touched)
	return slices.Concat(before, stops, others, after)
}

func (n *sentState) addReferences(spec *swarmv1.TaskSpec, by int, touched map[dependency]struct{}) {
	for what := range dependenciesOf(spec) {
		s := n.dependencies[what]
		if s == nil {
			s = &dependencyState{}
			n.dependencies[what] = s
		}
		s.tasks += by
		touched[what] = struct{}{}
	}
}

// updateDependencies returns the secrets and configs to send before the tasks, and those to remove
// after them.
func (n *sentState) updateDependencies(view *store.View, touched map[dependency]struct{}) (before, after []*swarmv1.AssignmentChange) {
	for what := range touched {
		s := n.dependencies[what]
		switch {
		case s.tasks > 0:
			if item, version := what.assignment(view); version > s.sent {
				before = append(before, changeOf(update, item))
				s.sent = version
			}
		case s.tasks == 0:
			if s.sent > 0 {
				after = append(after, changeOf(remove, what.reference()))
			}
			delete(n.dependencies, what)
		}
	}
	return before, after
}

// assignment returns the secret or config from view, with its version, or nil and 0 if it has been
// deleted. A secret without data counts as deleted: it had a driver under Docker's managers, and nodes would
// give their tasks an empty file.
func (w dependency) assignment(view *store.View) (*swarmv1.Assignment, uint64) {
	if w.kind == store.KindSecret {
		if s := view.Secrets.Get(w.id); len(s.GetSpec().GetData()) > 0 {
			return &swarmv1.Assignment{Item: &swarmv1.Assignment_Secret{Secret: s}}, s.GetMeta().GetVersion().GetIndex()
		}
	} else if c := view.Configs.Get(w.id); c != nil {
		return &swarmv1.Assignment{Item: &swarmv1.Assignment_Config{Config: c}}, c.GetMeta().GetVersion().GetIndex()
	}
	return nil, 0
}

// reference returns an assignment with nothing but the ID, for removal.
func (w dependency) reference() *swarmv1.Assignment {
	if w.kind == store.KindSecret {
		return &swarmv1.Assignment{Item: &swarmv1.Assignment_Secret{Secret: &swarmv1.Secret{Id: w.id}}}
	}
	return &swarmv1.Assignment{Item: &swarmv1.Assignment_Config{Config: &swarmv1.Config{Id: w.id}}}
}

func changeOf(action swarmv1.AssignmentChange_AssignmentAction, item *swarmv1.Assignment) *swarmv1.AssignmentChange {
	return &swarmv1.AssignmentChange{Action: action, Assignment: item}
}
