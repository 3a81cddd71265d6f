package model

import (
	"slices"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// This file predicts what the API refuses, so that pages do not offer it.

// engineNetworks are the networks that an engine creates by itself.
var engineNetworks = []string{"bridge", "host", "none", "nat", "docker_gwbridge"}

// NetworkRefusal returns why a network cannot be removed even if nothing uses it, or "".
func (v *View) NetworkRefusal(n *Network) string {
	switch {
	case n.Ingress:
		return n.Name + " carries the published ports of services."
	case n.Builtin:
		return n.Name + " is a part of the engine."
	case !v.User.Sees(map[string]string{stackLabel: n.Stack}):
		return n.Name + " belongs to none of your stacks."
	}
	return ""
}

// CanPromote reports whether a node can become a manager now. Managers of skep refuse plain Docker Engines.
func (v *View) CanPromote(n *Node) bool {
	fits := n.Skep || !slices.ContainsFunc(v.Nodes, func(m *Node) bool { return m.Manager && m.Skep })
	return fits && !n.Manager && n.Health() == Healthy
}

// CanDemote reports whether a node is a manager, and a majority of the other managers can be reached.
func (v *View) CanDemote(n *Node) bool {
	others, reachable := 0, 0
	for _, m := range v.Nodes {
		if m.Manager && m.ID != n.ID {
			others++
			if !m.Unreachable {
				reachable++
			}
		}
	}
	return n.Manager && reachable > others/2
}

// isClosed reports whether the API cannot run commands in the containers of a node, or stop them.
func (c *cluster) isClosed(n *Node) bool {
	switch {
	case c.api.kind != Swarm:
		return false
	case !c.manyEngines:
		return n.ID != c.api.info.Swarm.NodeID
	case n.Skep:
		return n.engineAPI != "full"
	}
	return n.Labels[skeplabel.Engine] == ""
}

// CanEnter reports whether the task runs in a container that the API can open a terminal in, or stop.
func (t *Task) CanEnter() bool {
	return t.Running() && t.Container != "" && !t.Lost() && (t.Node == nil || !t.Node.Closed)
}

// CanEnter reports whether the API can open a terminal in the container.
func (c *Container) CanEnter() bool { return c.State == "running" && !c.Closed }

// CanChange reports whether the container may be started, stopped or removed. Those of tasks belong to the swarm.
func (c *Container) CanChange() bool { return c.Task == "" && !c.Closed }

// CanStart reports whether the container's state allows a start.
func (c *Container) CanStart() bool { return c.State == "created" || c.State == "exited" }

// CanStop reports whether the container's state allows a stop or a restart.
func (c *Container) CanStop() bool {
	return c.State == "running" || c.State == "paused" || c.State == "restarting"
}
