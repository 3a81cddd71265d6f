package state

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/placement"
)

// The inventories of a swarm lack the containers of tasks. The methods of this file ask the nodes for them.

// noAnswer is the status of a task's container if its engine has not listed it, but is not known to be down.
const noAnswer = "Host Not Responding"

// AskTasks returns the containers of tasks on some engines, and the engines that gave no answer. For those engines it
// returns all containers that the swarm's state has, so callers must apply q themselves, too. Meanwhile it lets the
// inventories catch up. Without a swarm, the inventories have all containers, and AskTasks returns none.
func (c *Cluster) AskTasks(
	ctx context.Context, engines []*engine.Engine, q engine.TaskQuery,
) (tasks []*Container, silent []*engine.Engine) {
	var wg panics.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.CatchUp(ctx) })
	tasks, silent = c.ask(ctx, engines, q)
	return slices.DeleteFunc(tasks, lacksTaskName), silent // the inventories have those with other names
}

// ask is like AskTasks, but also returns the containers that have only the labels of a task.
func (c *Cluster) ask(
	ctx context.Context, engines []*engine.Engine, q engine.TaskQuery,
) (found []*Container, silent []*engine.Engine) {
	if !c.InSwarm() {
		return nil, nil
	}
	list := func(ctx context.Context, e *engine.Engine) ([]*engine.Container, error) { return e.ListTasks(ctx, q) }
	for _, reply := range fanout.Ask(ctx, engines, 0, list) {
		if reply.Err != nil {
			c.Config.Logger.Debug("listing tasks failed", "engine", reply.From.Name(), "err", reply.Err)
			reply.Value, silent = c.storedTasks(reply.From), append(silent, reply.From)
		}
		for _, listed := range reply.Value {
			if IsFullID(listed.ID) && hasTaskLabel(listed.Labels) {
				found = append(found, c.newContainer(reply.From, listed))
			}
		}
	}
	return found, silent
}

// storedTasks returns the containers of an engine's tasks by the swarm's state.
func (c *Cluster) storedTasks(e *engine.Engine) []*engine.Container {
	nodeID, _ := e.Node()
	list, err := json.Marshal(c.Config.Swarm.TaskContainers(nodeID))
	rawjson.Must(err)
	stored, _ := e.DecodeContainers(list) // the list is valid, or null
	for _, task := range stored {
		task.Status = noAnswer
	}
	return stored
}

// AllContainers returns the containers of some engines with those of tasks, in no particular order.
func (c *Cluster) AllContainers(ctx context.Context, engines ...*engine.Engine) []*Container {
	tasks, _ := c.AskTasks(ctx, engines, engine.TaskQuery{All: true})
	return append(tasks, c.inventoryOf(engines)...)
}

func (c *Cluster) inventoryOf(engines []*engine.Engine) (all []*Container) {
	for _, e := range engines {
		for _, known := range e.Containers() {
			all = append(all, c.newContainer(e, known))
		}
	}
	return all
}

// containerOfTask returns the container of the first task that runs, or else of the first one that has a container.
// Only containers on a task's own node count.
func (c *Cluster) containerOfTask(ctx context.Context, tasks []Task) (first []*Container) {
	for _, task := range tasks {
		q := engine.TaskQuery{All: true, Filters: apifilter.Args{}.With("label", taskfilter.LabelID+"="+task.ID)}
		own, _ := c.ask(ctx, c.enginesOfTasks(task), q)
		own = latest(slices.DeleteFunc(own, func(found *Container) bool {
			return found.Labels[taskfilter.LabelID] != task.ID || (found.ID != task.ContainerID && lacksTaskName(found))
		}))
		if len(own) > 0 && own[0].State.Running && own[0].Engine.Answers() {
			return own
		}
		if len(first) == 0 {
			first = own
		}
	}
	return first
}

func (c *Cluster) enginesOfTasks(tasks ...Task) (engines []*engine.Engine) {
	nodes := map[string]bool{}
	for _, task := range tasks {
		nodes[task.NodeID] = true
	}
	for _, m := range c.Members() {
		if nodes[m.nodeID()] {
			engines = append(engines, m.Engine)
		}
	}
	return engines
}

// askWhereStored returns candidates for ref from the nodes that have reported such a container ID for a task.
func (c *Cluster) askWhereStored(ctx context.Context, ref string) []*Container {
	if !c.InSwarm() || !isHex(ref) {
		return nil
	}
	q := engine.TaskQuery{All: true}
	if len(ref) >= ShortIDLen { // an engine lists nothing for a prefix that is ambiguous
		q.Filters = q.Filters.With("id", ref)
	}
	found, _ := c.ask(ctx, c.enginesOfTasks(c.Config.Swarm.ContainerTasks(ref)...), q)
	return found
}

// askAll returns candidates for ref from all nodes, or from the one that ref names. The swarm's state lacks the
// containers that nodes have not reported yet, and those of removed tasks.
func (c *Cluster) askAll(ctx context.Context, ref string) []*Container {
	node, ref := c.SplitNode(ref)
	q := engine.TaskQuery{All: true}
	switch {
	case isHex(ref):
		q.Filters = q.Filters.With("id", ref)
	case strings.Count(ref, ".") == 2: // SERVICE.SLOT.ID
		q.Filters = q.Filters.With("label", taskfilter.LabelName+"="+ref)
	default:
		return nil
	}
	isOther := func(e *engine.Engine) bool { return node != "" && !IsEngine(e, node) }
	found, _ := c.ask(ctx, slices.DeleteFunc(slices.Clone(c.Engines()), isOther), q)
	return found
}

// EnginesWithTasks returns the engines that may have containers of tasks with these IDs; all if there are no IDs.
func (c *Cluster) EnginesWithTasks(ids []string) []*engine.Engine {
	if len(ids) == 0 || !c.InSwarm() {
		return slices.Clone(c.Engines())
	}
	var tasks []Task
	for _, id := range ids {
		stored := c.Config.Swarm.ContainerTasks(id)
		if len(stored) == 0 && c.ByIDPrefix(id) == nil {
			return slices.Clone(c.Engines())
		}
		tasks = append(tasks, stored...)
	}
	return c.enginesOfTasks(tasks...)
}

// AskForAffinities makes the affinities of a request apply to the containers of tasks, too.
func (c *Cluster) AskForAffinities(ctx context.Context, r *Request) {
	if len(r.Affinities) == 0 {
		return
	}
	tasks, _ := c.AskTasks(ctx, c.Engines(), engine.TaskQuery{All: true})
	byNode := placement.Tasks{}
	for _, task := range tasks {
		nodeID, _ := task.Engine.Node()
		byNode[nodeID] = append(byNode[nodeID], workloadOf(task.Container))
	}
	for i := range r.Affinities {
		r.Affinities[i].Tasks = &byNode
	}
}
