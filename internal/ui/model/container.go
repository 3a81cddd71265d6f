package model

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
)

// Labels of the containers of tasks.
const (
	taskLabel        = "com.docker.swarm.task.id"
	serviceNameLabel = "com.docker.swarm.service.name"
)

// containerState is a container with the names of its networks and volumes.
type containerState struct {
	shown             *Container
	user              string   // name for UsedBy lists: the service's, or else the container's own
	networks, volumes []string // each with all keys that lists may have for it
}

// setContainers stores the containers in all, and removes those that are missing from it. If ids is not empty,
// only containers with these IDs can be removed.
func (c *cluster) setContainers(all []container.Summary, ids ...string) {
	known := make(map[string]bool, len(all))
	for i := range all {
		known[all[i].ID] = true
		c.setContainer(&all[i])
	}
	if len(ids) == 0 {
		ids = slices.Collect(maps.Keys(c.containers))
	}
	for _, id := range ids {
		if c.containers[id] != nil && !known[id] {
			delete(c.containers, id)
			c.sorted, c.users = nil, nil
		}
	}
}

func (c *cluster) setContainer(s *container.Summary) {
	now := &containerState{shown: &Container{
		ID: s.ID, Image: s.Image, State: string(s.State), Status: s.Status, Task: s.Labels[taskLabel],
		Stack: cmp.Or(s.Labels[composeLabel], s.Labels[stackLabel]), Created: time.Unix(s.Created, 0),
	}}
	now.shown.Name, now.shown.Node = containerName(s.Names, c.manyEngines)
	now.user = cmp.Or(s.Labels[serviceNameLabel], now.shown.Name)
	if s.NetworkSettings != nil {
		for name, endpoint := range s.NetworkSettings.Networks {
			now.networks = append(now.networks, keysOf(name, now.shown.Node)...)
			if endpoint != nil && endpoint.NetworkID != "" {
				now.networks = append(now.networks, endpoint.NetworkID)
			}
		}
		slices.Sort(now.networks)
	}
	for _, m := range s.Mounts {
		if m.Name != "" {
			now.volumes = append(now.volumes, keysOf(m.Name, now.shown.Node)...)
		}
	}
	if old := c.containers[s.ID]; old == nil || !reflect.DeepEqual(old, now) {
		c.containers[s.ID] = now
		c.sorted, c.users = nil, nil
	}
}

// keysOf returns the names under which lists may have a network or volume of a node. With --node-names, skep
// lists them as NODE/NAME.
func keysOf(name, node string) []string {
	if node == "" {
		return []string{name}
	}
	return []string{name, node + "/" + name}
}

// containerName returns a container's name and node. With manyEngines, the first name with an inner slash is
// NODE/NAME. Any other name with an inner slash is a legacy link, and is ignored.
func containerName(names []string, manyEngines bool) (name, node string) {
	for _, full := range names {
		full = strings.TrimPrefix(full, "/")
		before, after, nested := strings.Cut(full, "/")
		switch {
		case !nested:
			name = cmp.Or(name, full)
		case manyEngines && node == "":
			name, node = cmp.Or(name, after), before
		}
	}
	return name, node
}

// viewContainers returns all containers, sorted by name. There can be tens of thousands, so the result is
// cached until a container changes.
func (c *cluster) viewContainers() []*Container {
	if c.sorted != nil {
		return c.sorted
	}
	open, up := map[string]bool{}, map[string]bool{} // by the name of a node; after a takeover, two nodes have the same
	for _, n := range c.nodes {
		if n.base != nil {
			open[n.base.Name] = open[n.base.Name] || !n.base.Closed
			up[n.base.Name] = up[n.base.Name] || n.base.Health() != Failed
		}
	}
	all := make([]*Container, 0, len(c.containers))
	for _, s := range c.containers {
		shown := s.shown
		if isOpen, known := open[shown.Node]; known && (!isOpen || !up[shown.Node]) {
			shown = new(*shown)
			shown.Closed, shown.Lost = true, !up[shown.Node]
		}
		all = append(all, shown)
	}
	slices.SortFunc(all, func(a, b *Container) int {
		return cmp.Or(compareNames(a.Name, b.Name), compareNames(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
	c.sorted = all
	return all
}
