package usage

import (
	"cmp"
	"slices"

	"github.com/skep/skep/internal/ui/model"
)

// Subject is an object with a history: a container, or a group of them.
type Subject struct {
	Kind Kind
	ID   string // for a stack, its name
}

// Kind is the type of a Subject.
type Kind string

// The values of Kind.
const (
	Container Kind = "container"
	Service   Kind = "service"
	Stack     Kind = "stack"
	Node      Kind = "node"
	Cluster   Kind = "cluster"
)

// wholeCluster is the subject of all containers.
var wholeCluster = Subject{Cluster, "all"}

// inventory has the running containers of a view, by subject. It is immutable.
type inventory struct {
	view      *model.View
	reachable []*target
	members   map[Subject][]*target
	exists    map[Subject]bool // also subjects in which nothing runs
	nodes     map[string]*model.Node
}

// target is a running container.
type target struct {
	id, node, service, stack string // IDs, and the stack's name; "" if unknown
	resources                model.Resources
	// reachable is set if the API lists the container and its node is ready. Docker's managers list only their own.
	reachable bool
}

func (t *target) subjects() []Subject {
	all := []Subject{{Container, t.id}, {Service, t.service}, {Stack, t.stack}, {Node, t.node}, wholeCluster}
	return slices.DeleteFunc(all, func(s Subject) bool { return s.ID == "" })
}

func inventoryOf(v *model.View) *inventory {
	in := &inventory{
		view: v, members: map[Subject][]*target{}, exists: map[Subject]bool{}, nodes: map[string]*model.Node{},
	}
	in.exists[wholeCluster] = true
	listed := map[string]bool{}
	for _, c := range v.Containers {
		listed[c.ID] = c.State == "running" || c.State == "paused"
		in.exists[Subject{Container, c.ID}], in.exists[Subject{Stack, c.Stack}] = true, true
	}
	for _, s := range v.Services {
		in.exists[Subject{Service, s.ID}], in.exists[Subject{Stack, s.Stack}] = true, true
	}
	byName := map[string]*model.Node{}
	for _, n := range v.Nodes {
		in.exists[Subject{Node, n.ID}], in.nodes[n.ID] = true, n
		if byName[n.Name] == nil || n.Health() == model.Healthy {
			byName[n.Name] = n
		}
		for _, t := range n.Tasks {
			in.addTask(t, n, listed[t.Container])
			delete(listed, t.Container)
		}
	}
	for _, c := range v.Containers {
		if !listed[c.ID] {
			continue
		}
		t := &target{id: c.ID, stack: c.Stack, reachable: true}
		if n := byName[cmp.Or(c.Node, v.Name)]; n != nil {
			t.node, t.reachable = n.ID, n.Health() == model.Healthy
		}
		in.add(t)
	}
	return in
}

// addTask adds the container of a task if it runs. On a node that is down, tasks keep their last state; they count
// until they are given up.
func (in *inventory) addTask(t *model.Task, n *model.Node, listed bool) {
	if t.Container == "" {
		return
	}
	in.exists[Subject{Container, t.Container}] = true
	ready := n.Health() == model.Healthy
	runs := (t.Running() || listed) && (ready || t.Wanted())
	if !runs {
		return
	}
	out := &target{id: t.Container, node: n.ID, resources: t.Resources, reachable: listed && ready}
	if t.Service != nil {
		out.service, out.stack = t.Service.ID, t.Service.Stack
	}
	in.add(out)
}

func (in *inventory) add(t *target) {
	for _, s := range t.subjects() {
		in.members[s] = append(in.members[s], t)
	}
	if t.reachable {
		in.reachable = append(in.reachable, t)
	}
}

// choose returns the containers of a round. If they are not all, it also returns the subjects that they were chosen
// for. Small subjects come first, so that a large one does not displace them.
func (in *inventory) choose(watched []Subject) ([]*target, map[Subject]bool) {
	if len(in.reachable) <= MaxContainers {
		return in.reachable, nil
	}
	slices.SortFunc(watched, func(a, b Subject) int {
		return cmp.Or(cmp.Compare(len(in.members[a]), len(in.members[b])), cmp.Compare(a.ID, b.ID))
	})
	var chosen []*target
	subjects := map[Subject]bool{}
	isChosen := map[*target]bool{}
	for _, s := range watched {
		subjects[s] = true
		for _, t := range in.members[s] {
			if t.reachable && !isChosen[t] && len(chosen) < MaxContainers {
				chosen, isChosen[t] = append(chosen, t), true
				subjects[Subject{Container, t.id}] = true
			}
		}
	}
	return chosen, subjects
}
