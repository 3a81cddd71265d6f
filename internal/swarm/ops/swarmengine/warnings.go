package swarmengine

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// Warnings implements engineproxy.SwarmEngine.
func (e *Engine) Warnings() []string {
	moves := e.cluster.Rescheduler
	return slices.Concat(
		e.engines.warnings(), silentEngines(e.cluster.Engines(), &e.engines),
		e.pausedTasks(), moves.Unrecorded(), moves.FailedMoves(),
	)
}

// silentEngines returns warnings about engines that have stopped answering, and those that never have.
func silentEngines(engines []*engine.Engine, nodes *directory) (warnings []string) {
	var lost, unknown []string
	for _, e := range engines {
		status, node := e.Status(), nodes.attributes(e.Address().String())
		switch {
		case node == nil: // it is being removed
		case status.State == engine.Unhealthy:
			lost = append(lost, node.Name)
		case status.State == engine.Pending && status.Err != nil:
			unknown = append(unknown, node.Name)
		}
	}
	const silent = "The engines of these nodes do not answer: "
	if len(lost) > 0 {
		warnings = append(warnings, silent+state.SomeOf(lost)+". Their containers are counted as they were last "+
			"seen, and commands leave out their images, networks and volumes.")
	}
	if len(unknown) > 0 {
		warnings = append(warnings, silent+state.SomeOf(unknown)+". This manager has not reached them yet, so "+
			"commands leave out their images, networks and volumes, and the containers that are not tasks.")
	}
	return warnings
}

// pausedTasks returns a warning if users have paused containers of tasks.
func (e *Engine) pausedTasks() []string {
	var names []string
	for _, on := range e.cluster.Engines() {
		paused := on.PausedTasks()
		if len(paused) == 0 {
			continue
		}
		for _, task := range e.state.NodeTasks(state.NodeInfoOf(on).ID) {
			if task.Running && slices.Contains(paused, task.ContainerID) {
				names = append(names, swarmv1.TaskName(e.state.Task(task.ID)))
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"These tasks are paused: " + state.SomeOf(names) + ". They count as running, and connections to " +
		"them hang; run docker unpause."}
}
