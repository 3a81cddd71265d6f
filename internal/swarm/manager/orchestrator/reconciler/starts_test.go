package reconciler

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkStartsNeedNoPlan checks that nothing is to do when the only task of a slot starts; see Plan.Updating.
func (o *randomSwarm) checkStartsNeedNoPlan(last Plan) {
	if last.Updating || last.Service != nil || len(last.Changes) > 0 {
		return
	}
	for i, t := range o.tasks {
		hasNeighbor := slices.ContainsFunc(o.tasks, func(other *swarmv1.Task) bool {
			return other != t && other.GetSlot() == t.GetSlot() && o.global(other) == o.global(t)
		})
		if hasNeighbor || tasks.Ended(t) || !tasks.WasAssigned(t) {
			continue
		}
		in := o.input()
		in.Tasks = slices.Clone(in.Tasks)
		in.Tasks[i] = store.Copy(t)
		in.Tasks[i].Status = &swarmv1.TaskStatus{State: stateRunning, Message: extension.Ready.Message()}
		if p := Reconcile(in); p.Service != nil || len(p.Changes) > 0 {
			o.rt.Fatalf("the start of %s needs the changes %q:\n%s", t.GetId(), describe(p.Changes), o)
		}
	}
}

// describe returns a line for each change.
func describe(changes []*Change) (lines []string) {
	for _, c := range changes {
		line := fmt.Sprint("start ", c.Start.GetId(), " discard ", c.Discard.GetId())
		if t := c.Place; t != nil {
			line += fmt.Sprint(" place ", t.GetId(), t.GetSlot(), t.GetNodeId(), t.GetDesiredState(), extension.NotesOf(t))
		}
		for _, s := range c.Stop {
			line += fmt.Sprint(" stop ", s.Task.GetId(), s.Notes)
		}
		for _, t := range c.Delete {
			line += " delete " + t.GetId()
		}
		lines = append(lines, line)
	}
	return lines
}
