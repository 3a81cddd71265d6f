package model

import (
	"cmp"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/extension"
)

// taskState is a task of a swarm.
type taskState struct {
	version       uint64
	service, node string // IDs; the node is "" before the task is scheduled
	slot          int
	base          Task  // without Service and Node; Name is the API's, not the displayed one
	shown         *Task // cache of cluster.task; nil after a change

	started, failed bool // the history of its service has its start, and its failure
	stopExpected    bool // see [Model.ExpectStop]
}

func newTaskState(t *extension.Task) *taskState {
	out := &taskState{
		version: t.Version.Index, service: t.ServiceID, node: t.NodeID, slot: t.Slot,
		base: Task{
			ID: t.ID, Name: t.Name, Slot: t.Slot, run: t.JobIteration, Cause: t.Cause,
			State: string(t.Status.State), Desired: string(t.DesiredState),
			Message: t.Status.Message, Error: t.Status.Err, Created: t.CreatedAt, Since: t.Status.Timestamp,
		},
	}
	if s := t.Spec.ContainerSpec; s != nil {
		out.base.Image = s.Image
	}
	out.base.Resources = convertResources(t.Spec.Resources)
	if s := t.Status.ContainerStatus; s != nil {
		out.base.Container, out.base.ExitCode = s.ContainerID, s.ExitCode
	}
	return out
}

// holdsReservations reports whether the task's reservations count against its node.
func (t *taskState) holdsReservations() bool {
	switch swarm.TaskState(t.base.State) {
	case swarm.TaskStateAssigned, swarm.TaskStateAccepted, swarm.TaskStatePreparing, swarm.TaskStateReady, swarm.TaskStateStarting, swarm.TaskStateRunning:
		return true
	}
	return false
}

// setTask stores a task.
func (c *cluster) setTask(now *taskState) {
	id := now.base.ID
	old := c.tasks[id]
	if old != nil {
		if old.version == now.version {
			return
		}
		c.unlinkTask(id)
		now.stopExpected = old.stopExpected
	}
	now.base.Stopped = now.stopExpected && now.base.Cause.GetExitCode() != 0
	c.tasks[id] = now
	c.service(now.service).tasks[id] = now
	if now.node != "" {
		c.node(now.node).tasks[id] = now
	}
	c.invalidate(now)
	c.record(old, now)
}

// failure returns an event for a failed task. Docker has no events for tasks.
func (c *cluster) failure(t *taskState) *Event {
	shown := c.task(t)
	ev := &Event{Time: shown.Since, Kind: taskKind, Action: shown.State, ID: shown.ID, Name: shown.Name, Detail: shown.reason()}
	if shown.Node != nil {
		ev.Node = shown.Node.Name
	}
	if shown.Service != nil {
		ev.Service = shown.Service.Name
	}
	return ev
}

func (c *cluster) removeTask(id string) {
	t := c.tasks[id]
	if t == nil {
		return
	}
	c.unlinkTask(id)
	if s := c.services[t.service]; s.base == nil && len(s.tasks) == 0 {
		delete(c.services, t.service)
	}
	if n := c.nodes[t.node]; n != nil && n.base == nil && len(n.tasks) == 0 {
		delete(c.nodes, t.node)
	}
}

func (c *cluster) unlinkTask(id string) {
	t := c.tasks[id]
	c.invalidate(t)
	delete(c.tasks, id)
	delete(c.service(t.service).tasks, id)
	if t.node != "" {
		delete(c.node(t.node).tasks, id)
	}
}

// setTasks replaces the tasks of the given services, or all tasks if there are no services.
func (c *cluster) setTasks(all []*taskState, services ...string) {
	known := make(map[string]bool, len(all))
	for _, t := range all {
		known[t.base.ID] = true
		c.setTask(t)
	}
	if len(services) == 0 {
		for id := range c.tasks {
			if !known[id] {
				c.removeTask(id)
			}
		}
	}
	for _, service := range services {
		if s := c.services[service]; s != nil {
			for id := range s.tasks {
				if !known[id] {
					c.removeTask(id)
				}
			}
		}
	}
}

// task returns the Task for views, with its name, service and node.
func (c *cluster) task(t *taskState) *Task {
	if t.shown != nil {
		return t.shown
	}
	out := t.base
	if s := c.services[t.service]; s != nil {
		out.Service = s.base
	}
	if n := c.nodes[t.node]; n != nil {
		out.Node = n.base
	}
	out.Name = t.name(out.Service, out.Node)
	t.shown = &out
	return &out
}

// name returns SERVICE.SLOT, or SERVICE.NODE for a global service.
func (t *taskState) name(s *Service, n *Node) string {
	switch {
	case s == nil:
		return cmp.Or(t.base.Name, t.base.ID)
	case !s.isGlobal():
		return s.Name + "." + strconv.Itoa(t.slot)
	case n != nil:
		return s.Name + "." + n.Name
	}
	return s.Name + "." + cmp.Or(t.node, t.base.ID)
}
