package contents

import (
	"maps"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Directory is a bind mount without a home, as in a stack of `docker stack deploy`. No record says where its data is. But
// if all its users in the stack run on one node, the data that they work with is there, and a snapshot saves that.
type Directory struct {
	Path string
	Node localvolume.Node
	// Facts is the answer of the node, or Err the reason why there is none. The caller of Directories sets them.
	Facts localvolume.Facts
	Err   error
}

// Directories returns the paths without a home that a stack writes to on one node, and the mounted paths inside of them.
func Directories(v *store.View, stack string) []*Directory {
	uses := usesOf(v, stack)
	var written []string
	for _, u := range uses {
		if isHomeless(v, u) && u.NeedsSaving() {
			written = append(written, u.Name)
		}
	}
	byPath := map[string]*Directory{}
	for _, u := range uses {
		outer := localvolume.Outermost(written, u.Name)
		if !isHomeless(v, u) || !slices.Contains(written, outer) {
			continue
		}
		if nodes := nodesUsing(v, uses, outer); len(nodes) == 1 {
			byPath[u.Name] = &Directory{Path: u.Name, Node: localvolume.NodeOf(nodes[0])}
		}
	}
	var all []*Directory
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		all = append(all, byPath[path])
	}
	return all
}

// isHomeless reports whether a use is of a path that has no record, and that a restore could give a home.
func isHomeless(v *store.View, u snapshot.Use) bool {
	if !localvolume.IsDirectory(u.Name) || u.VariesByNode || tasks.IsGlobal(u.Service) {
		return false
	}
	_, isTracked := volumes.RecordFor(v, u.Mount)
	return !isTracked
}

// nodesUsing returns the nodes on which services use a path, or a path inside of it. Global services do not count, because
// they never follow data.
func nodesUsing(v *store.View, uses []snapshot.Use, path string) []*swarmv1.Node {
	var nodes []*swarmv1.Node
	for _, u := range uses {
		if (u.Name == path || localvolume.IsInside(u.Name, path)) && !tasks.IsGlobal(u.Service) {
			nodes = appendNew(nodes, nodesOf(v, u)...)
		}
	}
	return nodes
}

// nodesOf returns the nodes on which a service uses some data. If it does not run now, as a job between its runs, those
// are the nodes on which it has run.
func nodesOf(v *store.View, u snapshot.Use) []*swarmv1.Node {
	if nodes := runningNodes(v, u); len(nodes) > 0 {
		return nodes
	}
	return nodesOfTasks(v, u, func(t *swarmv1.Task) bool {
		return tasks.Prepared(t) && t.GetStatus().GetState() != swarmv1.TaskState_REJECTED
	})
}

// runningNodes returns the nodes on which a service runs with some data.
func runningNodes(v *store.View, u snapshot.Use) []*swarmv1.Node {
	return nodesOfTasks(v, u, func(t *swarmv1.Task) bool { return tasks.Wanted(t) && tasks.Running(t) })
}

// nodesOfTasks returns the nodes of those tasks of a service that mount some data, and match.
func nodesOfTasks(v *store.View, u snapshot.Use, matches func(*swarmv1.Task) bool) []*swarmv1.Node {
	var nodes []*swarmv1.Node
	for t := range v.Tasks.ByService(u.Service.GetId()) {
		n := v.Nodes.Get(t.GetNodeId())
		if n == nil || !matches(t) {
			continue
		}
		if _, mounts := volumes.MountOf(v, t, u.Name); mounts {
			nodes = appendNew(nodes, n)
		}
	}
	return nodes
}

func appendNew(nodes []*swarmv1.Node, more ...*swarmv1.Node) []*swarmv1.Node {
	for _, n := range more {
		if !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}
