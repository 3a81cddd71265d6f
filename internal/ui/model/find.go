package model

import (
	"cmp"
	"slices"
)

// Node returns a node by its ID or name, or nil. Of several with that name, it prefers one that is ready.
func (v *View) Node(ref string) *Node {
	return cmp.Or(
		find(v.Nodes, func(n *Node) bool { return n.ID == ref }),
		find(v.Nodes, func(n *Node) bool { return n.Name == ref && n.Health() == Healthy }),
		find(v.Nodes, func(n *Node) bool { return n.Name == ref }),
	)
}

// Service returns a service by its ID or name, or nil.
func (v *View) Service(ref string) *Service {
	return cmp.Or(
		find(v.Services, func(s *Service) bool { return s.ID == ref }),
		find(v.Services, func(s *Service) bool { return s.Name == ref }),
	)
}

// Container returns a container by its ID, or by a name that no other one has, or nil.
func (v *View) Container(ref string) *Container {
	if c := find(v.Containers, func(c *Container) bool { return c.ID == ref }); c != nil {
		return c
	}
	hasName := func(c *Container) bool { return c.Name == ref || c.Node+"/"+c.Name == ref }
	first := slices.IndexFunc(v.Containers, hasName)
	if first < 0 || slices.ContainsFunc(v.Containers[first+1:], hasName) {
		return nil
	}
	return v.Containers[first]
}

// Task returns a task by its ID, or the newest one with a name such as web.1, or nil.
func (v *View) Task(ref string) *Task {
	matches := func(t *Task) bool { return t.ID == ref || t.Name == ref }
	for _, s := range v.Services {
		if t := find(s.Tasks, matches); t != nil {
			return t
		}
	}
	for _, n := range v.Nodes { // tasks of removed services
		if t := find(n.Tasks, matches); t != nil {
			return t
		}
	}
	return nil
}

func find[T any](all []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return nil
}
