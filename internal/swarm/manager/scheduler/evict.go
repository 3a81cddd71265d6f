package scheduler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/constraint"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// evict rejects the tasks on changed nodes that can no longer stay there.
func (cs *clusterState) evict(r *round, view *store.View) {
	rejected := r.status(swarmv1.TaskState_REJECTED, extension.MessageEvicted, extension.MessageEvicted)
	constraints := constraintCache{}
	for id, before := range cs.changedNodes {
		n := view.Nodes.Get(id)
		if n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE {
			continue // the orchestrator moves tasks from drained nodes; tasks on paused nodes stay
		}
		unwanted := func(t *swarmv1.Task) bool {
			s := view.Services.Get(t.GetServiceId())
			current := constraints.of(s.GetSpec().GetTask())
			if current.Match(n) {
				return false
			}
			if t.GetSpecVersion().GetIndex() == s.GetSpecVersion().GetIndex() {
				return true
			}
			// If only an update has excluded the node, the update replaces the task at its own pace.
			if before != nil {
				return current.Match(before)
			}
			// A new leader has not seen the node change, but the node once met the task's own constraints.
			return !constraints.of(t.GetSpec()).Match(n)
		}
		for _, t := range tasksToEvict(n, slices.Collect(view.Tasks.ByNode(id)), unwanted) {
			r.updates = append(r.updates, statusUpdate{task: t, status: rejected, placement: nodeset.Placement{Node: n}})
		}
	}
	clear(cs.changedNodes)
}

// constraintCache has the parsed constraints of specs, which many tasks share.
type constraintCache map[*swarmv1.TaskSpec]constraint.Set

func (c constraintCache) of(spec *swarmv1.TaskSpec) constraint.Set {
	set, known := c[spec]
	if !known {
		var err error
		if set, err = constraint.Parse(spec.GetPlacement().GetConstraints()); err != nil {
			set = constraint.Set{} // invalid constraints are no reason to stop running tasks
		}
		c[spec] = set
	}
	return set
}

// tasksToEvict returns the tasks that have to leave a node: those of services that must not run
// there, and as few others as needed to bring the reservations within the node's resources. The
// result does not depend on the order of the tasks.
func tasksToEvict(n *swarmv1.Node, on []*swarmv1.Task, unwanted func(*swarmv1.Task) bool) (leave []*swarmv1.Task) {
	if n == nil {
		return nil
	}
	has := capacityOf(n.GetDescription().GetResources())
	stay := make([]*swarmv1.Task, 0, len(on))
	for _, t := range on {
		switch {
		case !tasks.Occupies(t):
		case !tasks.Wanted(t):
			has.add(t, -1) // its resources are in use until it has ended
		case unwanted(t) || has.lostNamedResource(t):
			leave = append(leave, t)
		default:
			has.add(t, -1)
			stay = append(stay, t)
		}
	}
	var chosen []*swarmv1.Task
	for has.isExceeded() && len(stay) > 0 {
		// The task that frees most of the missing resources; among equals, the one in the earliest
		// state, and then the newest.
		best := slices.MinFunc(stay, func(a, b *swarmv1.Task) int {
			return cmp.Or(cmp.Compare(has.relief(b), has.relief(a)), cmp.Compare(a.GetStatus().GetState(), b.GetStatus().GetState()),
				newer(a, b), cmp.Compare(a.GetId(), b.GetId()))
		})
		if has.relief(best) == 0 {
			break // the missing resources are used by tasks that are stopping
		}
		has.add(best, 1)
		chosen = append(chosen, best)
		stay = slices.DeleteFunc(stay, func(t *swarmv1.Task) bool { return t == best })
	}
	// A later choice may have made an earlier one unnecessary.
	for _, t := range chosen {
		has.add(t, -1)
		if has.isExceeded() {
			has.add(t, 1)
			leave = append(leave, t)
		}
	}
	slices.SortFunc(leave, func(a, b *swarmv1.Task) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return leave
}

func newer(a, b *swarmv1.Task) int {
	return b.GetMeta().GetCreatedAt().AsTime().Compare(a.GetMeta().GetCreatedAt().AsTime())
}

// capacity has the free resources of a node; negative amounts are overcommitted. CPUs and memory
// have their own kinds.
type capacity struct {
	left  map[string]int64
	named map[string]bool
}

const (
	kindCPU    = "\x00cpu"
	kindMemory = "\x00memory"
)

func capacityOf(r *swarmv1.Resources) *capacity {
	s := &capacity{left: map[string]int64{kindCPU: r.GetNanoCpus(), kindMemory: r.GetMemoryBytes()}, named: map[string]bool{}}
	for _, g := range r.GetGeneric() {
		if named := g.GetNamedResourceSpec(); named != nil {
			s.named[named.GetKind()+"\x00"+named.GetValue()] = true
		} else {
			s.left[g.GetDiscreteResourceSpec().GetKind()] += g.GetDiscreteResourceSpec().GetValue()
		}
	}
	return s
}

// lostNamedResource reports whether the node no longer has a named resource that is assigned to a
// task.
func (s *capacity) lostNamedResource(t *swarmv1.Task) bool {
	return slices.ContainsFunc(t.GetAssignedGenericResources(), func(g *swarmv1.GenericResource) bool {
		named := g.GetNamedResourceSpec()
		return named != nil && !s.named[named.GetKind()+"\x00"+named.GetValue()]
	})
}

// eachReserved calls yield for each amount that a task has reserved.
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

// add adds the reservations of a task, multiplied by times, to the free resources.
func (s *capacity) add(t *swarmv1.Task, times int64) {
	eachReserved(t, func(kind string, amount int64) { s.left[kind] += times * amount })
}

func (s *capacity) isExceeded() bool {
	for _, left := range s.left {
		if left < 0 {
			return true
		}
	}
	return false
}

// relief returns how much a task's end would help: for each overcommitted resource, the fraction of
// the missing amount that the task uses, added up.
func (s *capacity) relief(t *swarmv1.Task) (sum float64) {
	eachReserved(t, func(kind string, amount int64) {
		if lack := -s.left[kind]; lack > 0 {
			sum += float64(min(amount, lack)) / float64(lack)
		}
	})
	return sum
}
