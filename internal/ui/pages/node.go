package pages

import (
	"slices"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
)

// node is the page of a node.
type node struct {
	*model.Node
	State      state
	Swarm      bool                    // tasks run on it, and not just containers
	Tasks      table[*model.Task]      // of a swarm
	Containers table[*model.Container] // without a swarm
	// Homes has the volumes whose current data is on the node, and Standbys those whose standby is.
	Homes, Standbys []*model.Volume
	Older           []olderCopy
}

// olderCopy is a copy of a volume that is no longer the current one.
type olderCopy struct{ Volume, Remark string }

func nodeOf(v *model.View, n *model.Node, q query) node {
	out := node{Node: n, State: nodeState(n), Swarm: v.Kind == model.Swarm}
	if out.Swarm {
		out.Tasks = tableOf(n.Tasks, q, taskText)
	} else {
		out.Containers = tableOf(containersByNode(v)[n.Name], q, containerText)
	}
	for _, volume := range v.Volumes {
		s := volume.Status
		if s == nil {
			continue
		}
		if s.Current != nil && s.Current.Node.ID == n.ID {
			out.Homes = append(out.Homes, volume)
		}
		if s.Standby.HasCopy() && s.Standby.Node.ID == n.ID {
			out.Standbys = append(out.Standbys, volume)
		}
		for _, c := range slices.Concat(s.Copies, s.Renamed) {
			if c.Node.ID == n.ID && c.Origin != localvolume.Separate {
				out.Older = append(out.Older, olderCopy{volume.Name, copyRemark(c)})
			}
		}
	}
	return out
}

// Node returns the status of a node. It is the zero value if the status is not current, or lacks the node.
func (s *status) Node(id string) swarmstatus.Node {
	if s.Current() == nil {
		return swarmstatus.Node{}
	}
	for _, n := range s.Value.Nodes {
		if n.ID == id {
			return n
		}
	}
	return swarmstatus.Node{}
}
