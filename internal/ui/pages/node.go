package pages

import "github.com/skep/skep/internal/ui/model"

// node is the page of a node.
type node struct {
	*model.Node
	State      state
	Swarm      bool                    // tasks run on it, and not just containers
	Tasks      table[*model.Task]      // of a swarm
	Containers table[*model.Container] // without a swarm
}

func nodeOf(v *model.View, n *model.Node, q query) node {
	out := node{Node: n, State: nodeState(n), Swarm: v.Kind == model.Swarm}
	if out.Swarm {
		out.Tasks = tableOf(n.Tasks, q, taskText)
	} else {
		out.Containers = tableOf(containersByNode(v)[n.Name], q, containerText)
	}
	return out
}
