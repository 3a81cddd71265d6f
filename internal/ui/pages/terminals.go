package pages

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/model"
)

// terminalsTimeout is how long a list waits for the definitions of all its services.
const terminalsTimeout = 3 * time.Second

// limitTerminals removes the terminals that managers would refuse a deployer from lists, and from the page of a
// container. inspectService does that for the pages of a service and of a task.
func (h *handler) limitTerminals(ctx context.Context, p *page) {
	if p.ReadOnly || p.Admin || h.options.Definitions == nil {
		return
	}
	switch data := p.Data.(type) {
	case table[*model.Task]:
		data.NoTerminal = h.refusedTasks(ctx, p.View, enterableTasks(data.Rows))
		p.Data = data
	case node:
		data.Tasks.NoTerminal = h.refusedTasks(ctx, p.View, enterableTasks(data.Tasks.Rows))
		p.Data = data
	case table[*model.Container]:
		data.NoTerminal = h.refusedTasks(ctx, p.View, tasksOfEnterable(data.Rows...))
		p.Data = data
	case *model.Container:
		p.ReadOnly = h.refusedTasks(ctx, p.View, tasksOfEnterable(data))[data.Task]
	}
}

// refusedTasks deletes the tasks that the user may enter from a set of IDs, and returns the set. A task stays in it if
// the definition of its service cannot be read.
func (h *handler) refusedTasks(ctx context.Context, v *model.View, tasks map[string]bool) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, terminalsTimeout)
	defer cancel()
	for _, s := range v.Services {
		if !slices.ContainsFunc(s.Tasks, func(t *model.Task) bool { return tasks[t.ID] }) {
			continue
		}
		d, err := h.options.Definitions.Get(ctx, s)
		if err != nil || definition.OffersOf(v, s, d).AdminOnly != "" {
			continue
		}
		for _, t := range s.Tasks {
			delete(tasks, t.ID)
		}
	}
	return tasks
}

// enterableTasks returns the IDs of the tasks that the API can open a terminal in.
func enterableTasks(all []*model.Task) map[string]bool {
	ids := map[string]bool{}
	for _, t := range all {
		if t.CanEnter() {
			ids[t.ID] = true
		}
	}
	return ids
}

// tasksOfEnterable returns the task IDs of the containers that the API can open a terminal in.
func tasksOfEnterable(all ...*model.Container) map[string]bool {
	ids := map[string]bool{}
	for _, c := range all {
		if c.CanEnter() {
			ids[c.Task] = true
		}
	}
	return ids
}
