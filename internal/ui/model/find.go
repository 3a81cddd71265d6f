package model

import "slices"

// Node returns a node by its ID, or nil.
func (v *View) Node(id string) *Node {
	return find(v.Nodes, func(n *Node) bool { return n.ID == id })
}

// Service returns a service by its ID, or nil.
func (v *View) Service(id string) *Service {
	return find(v.Services, func(s *Service) bool { return s.ID == id })
}

// Container returns a container by its ID, or nil.
func (v *View) Container(id string) *Container {
	return find(v.Containers, func(c *Container) bool { return c.ID == id })
}

// Task returns a task by its ID, or nil.
func (v *View) Task(id string) *Task {
	hasID := func(t *Task) bool { return t.ID == id }
	for _, s := range v.Services {
		if t := find(s.Tasks, hasID); t != nil {
			return t
		}
	}
	for _, n := range v.Nodes { // tasks of removed services
		if t := find(n.Tasks, hasID); t != nil {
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
