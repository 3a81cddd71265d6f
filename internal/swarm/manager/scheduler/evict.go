package scheduler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// planEvictions checks the tasks of each changed node, and adds a REJECTED status to r for those that must leave.
func (cs *clusterState) planEvictions(r *round) {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_EVICTED}
	rejected := r.status(swarmv1.TaskState_REJECTED, extension.MessageEvicted, extension.MessageEvicted, cause)
	constraints := constraintCache{}
	for id, before := range cs.changedNodes {
		n := r.view.Nodes.Get(id)
		if tasks.Availability(n) != swarmv1.NodeSpec_ACTIVE {
			continue // the orchestrator moves tasks from drained nodes; tasks on paused nodes stay
		}
		disallowed := func(t *swarmv1.Task) (mustLeave bool) {
			s := r.view.Services.Get(t.GetServiceId())
			cs.visit(t, func() { mustLeave = constraints.violated(s, t, before, n) })
			return mustLeave
		}
		for _, t := range tasksToEvict(n, slices.Collect(r.view.Tasks.ByNode(id)), disallowed) {
			r.updates = append(r.updates, statusUpdate{task: t, status: rejected, placement: nodeset.Placement{Node: n}})
		}
	}
	clear(cs.changedNodes)
}

// constraintCache caches parsed constraints by spec, because many tasks share one spec.
type constraintCache map[*swarmv1.TaskSpec]constraint.Set

// violated reports whether t must leave its node for the constraints of s, after the node has changed from before
// to n. before is nil if it is unknown.
func (c constraintCache) violated(s *swarmv1.Service, t *swarmv1.Task, before, n *swarmv1.Node) bool {
	current := c.of(s.GetSpec().GetTask())
	switch {
	case current.Match(n):
		return false
	case t.GetSpecVersion().GetIndex() == s.GetSpecVersion().GetIndex():
		return true
	case before != nil:
		// The task has an outdated spec. Evict it only if the node's change caused the mismatch. If a
		// service update caused it, the rolling update will replace the task.
		return current.Match(before)
	}
	// A new leader does not know the node's previous version. But the node met the task's own
	// constraints at assignment, so if it fails them now, the node has changed.
	return !c.of(t.GetSpec()).Match(n)
}

func (c constraintCache) of(spec *swarmv1.TaskSpec) constraint.Set {
	set, known := c[spec]
	if !known {
		var err error
		set, err = constraint.OfTask(spec)
		if err != nil {
			set = constraint.Set{} // invalid constraints are no reason to stop running tasks
		}
		c[spec] = set
	}
	return set
}

// tasksToEvict returns the tasks that must leave n. These are all tasks that are disallowed or have
// lost a named resource, plus as few others as needed to end an overcommitment. The result does not
// depend on the order of onNode.
func tasksToEvict(n *swarmv1.Node, onNode []*swarmv1.Task, disallowed func(*swarmv1.Task) bool) []*swarmv1.Task {
	if n == nil {
		return nil
	}
	free := capacityOf(n.GetDescription().GetResources())
	var leave, chosen []*swarmv1.Task
	stay := make([]*swarmv1.Task, 0, len(onNode))
	for _, t := range onNode {
		switch {
		case !tasks.Occupies(t):
		case !tasks.Wanted(t):
			free.add(t, -1) // a stopping task holds its resources until it ends
		case disallowed(t) || free.lostNamedResource(t):
			leave = append(leave, t)
		default:
			free.add(t, -1)
			stay = append(stay, t)
		}
	}
	// A successor that has not started needs only what its predecessor lacks. If even that is too much, it
	// leaves first.
	successors := sharedReservations(onNode, leave)
	for _, shared := range successors {
		free.addAmounts(shared, 1)
	}
	if free.isExceeded() {
		for t, shared := range successors {
			free.addAmounts(shared, -1)
			free.add(t, 1)
			if tasks.Wanted(t) {
				leave = append(leave, t)
			}
		}
		stay = slices.DeleteFunc(stay, func(t *swarmv1.Task) bool { return successors[t] != nil })
	}
	for free.isExceeded() && len(stay) > 0 {
		// Pick the task that reduces the overcommitment most. Break ties by the earliest state, then
		// by the newest task.
		best := slices.MinFunc(stay, func(a, b *swarmv1.Task) int {
			return cmp.Or(cmp.Compare(free.relief(b), free.relief(a)),
				cmp.Compare(a.GetStatus().GetState(), b.GetStatus().GetState()),
				newer(a, b), cmp.Compare(a.GetId(), b.GetId()))
		})
		if free.relief(best) == 0 {
			break // only stopping tasks still use the overcommitted resources
		}
		free.add(best, 1)
		chosen = append(chosen, best)
		stay = slices.DeleteFunc(stay, func(t *swarmv1.Task) bool { return t == best })
	}
	// A later pick may have freed enough by itself. Keep each picked task that fits after all.
	for _, t := range chosen {
		free.add(t, -1)
		if free.isExceeded() {
			free.add(t, 1)
			leave = append(leave, t)
		}
	}
	slices.SortFunc(leave, func(a, b *swarmv1.Task) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return leave
}

// newer compares tasks by creation time, for sorting the newest first.
func newer(a, b *swarmv1.Task) int {
	return b.GetMeta().GetCreatedAt().AsTime().Compare(a.GetMeta().GetCreatedAt().AsTime())
}

// capacity tracks the free resources of one node.
type capacity struct {
	left  map[string]int64 // free amount by kind of resource; negative if overcommitted
	named map[string]bool  // the node's named resources, such as individual GPUs
}

// CPU and memory use these keys in capacity.left. The NUL byte avoids collisions with generic resources.
const (
	kindCPU    = "\x00cpu"
	kindMemory = "\x00memory"
)

func capacityOf(r *swarmv1.Resources) *capacity {
	left := map[string]int64{kindCPU: r.GetNanoCpus(), kindMemory: r.GetMemoryBytes()}
	c := &capacity{left: left, named: map[string]bool{}}
	for _, g := range r.GetGeneric() {
		if named := g.GetNamedResourceSpec(); named != nil {
			c.named[named.GetKind()+"\x00"+named.GetValue()] = true
		} else {
			c.left[g.GetDiscreteResourceSpec().GetKind()] += g.GetDiscreteResourceSpec().GetValue()
		}
	}
	return c
}

// lostNamedResource reports whether t was assigned a named resource that the node no longer has.
func (c *capacity) lostNamedResource(t *swarmv1.Task) bool {
	return slices.ContainsFunc(t.GetAssignedGenericResources(), func(g *swarmv1.GenericResource) bool {
		named := g.GetNamedResourceSpec()
		return named != nil && !c.named[named.GetKind()+"\x00"+named.GetValue()]
	})
}

// eachReserved calls yield with the kind and amount of each countable resource that t reserves.
func eachReserved(t *swarmv1.Task, yield func(kind string, amount int64)) {
	r := t.GetSpec().GetResources().GetReservations()
	if r.GetNanoCpus() > 0 {
		yield(kindCPU, r.GetNanoCpus())
	}
	if r.GetMemoryBytes() > 0 {
		yield(kindMemory, r.GetMemoryBytes())
	}
	for _, g := range t.GetAssignedGenericResources() {
		if d := g.GetDiscreteResourceSpec(); d.GetValue() > 0 {
			yield(d.GetKind(), d.GetValue())
		}
	}
}

// add releases the reservations of t if sign is 1, and subtracts them if sign is -1.
func (c *capacity) add(t *swarmv1.Task, sign int64) {
	eachReserved(t, func(kind string, amount int64) { c.left[kind] += sign * amount })
}

func (c *capacity) addAmounts(byKind map[string]int64, sign int64) {
	for kind, amount := range byKind {
		c.left[kind] += sign * amount
	}
}

// sharedReservations returns the successors that have not started and have their predecessor on the node, each
// with the amounts that both reserve. It ignores the tasks in leave.
func sharedReservations(onNode, leave []*swarmv1.Task) map[*swarmv1.Task]map[string]int64 {
	successors := map[*swarmv1.Task]map[string]int64{}
	stays := func(t *swarmv1.Task) bool { return tasks.Occupies(t) && !slices.Contains(leave, t) }
	for _, t := range onNode {
		notes := extension.NotesOf(t)
		if (extension.Predecessor(t) == "" && !notes.Unstarted) || !stays(t) {
			continue
		}
		i := slices.IndexFunc(onNode, func(old *swarmv1.Task) bool { return old.GetId() == notes.Succeeds })
		if i < 0 || !stays(onNode[i]) {
			continue
		}
		held, shared := map[string]int64{}, map[string]int64{}
		eachReserved(onNode[i], func(kind string, amount int64) { held[kind] += amount })
		eachReserved(t, func(kind string, amount int64) { shared[kind] = min(shared[kind]+amount, held[kind]) })
		successors[t] = shared
	}
	return successors
}

func (c *capacity) isExceeded() bool {
	for _, left := range c.left {
		if left < 0 {
			return true
		}
	}
	return false
}

// relief scores how much evicting t would reduce the overcommitment. Each overcommitted resource adds
// between 0 (t uses none of it) and 1 (t uses at least the excess).
func (c *capacity) relief(t *swarmv1.Task) (sum float64) {
	eachReserved(t, func(kind string, amount int64) {
		if excess := -c.left[kind]; excess > 0 {
			sum += float64(min(amount, excess)) / float64(excess)
		}
	})
	return sum
}
