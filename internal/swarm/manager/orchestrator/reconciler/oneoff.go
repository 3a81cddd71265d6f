package reconciler

import (
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// reconcileOneOff stops the task of skep run if it must leave its node. Package oneoffcontroller creates and starts
// that task, and nothing replaces it.
func (p *planner) reconcileOneOff() {
	for _, t := range p.Tasks {
		if tasks.Active(t) && p.mustMove(t) {
			p.add(&Change{Stop: []Stop{{Task: t, Notes: extension.NotesOf(t)}}})
		}
	}
}
