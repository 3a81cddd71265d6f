package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/labelset"
)

// Labels of the containers of swarm tasks, in Docker's swarm mode and in skep's.
const (
	labelTask        = "com.docker.swarm.task"
	labelTaskID      = "com.docker.swarm.task.id"
	labelTaskName    = "com.docker.swarm.task.name"
	labelServiceName = "com.docker.swarm.service.name"
)

// taskNames returns the names by which users refer to a container's task: first its ID, in full and
// shortened as in task lists, and SERVICE.SLOT, such as web.3.
func taskNames(labels labelset.Set) []string {
	id, name := labels.Get(labelTaskID), labels.Get(labelTaskName)
	if id == "" {
		return nil
	}
	names := []string{id}
	if len(id) > ShortIDLen {
		names = append(names, id[:ShortIDLen])
	}
	if slot, ok := strings.CutSuffix(name, "."+id); ok {
		names = append(names, slot)
	}
	return names
}

// NamesTask reports whether ref names a task of the swarm, whether or not that has a container.
func (c *Cluster) NamesTask(ref string) bool { return len(c.tasksNamed(ref)) > 0 }

// tasksNamed returns the tasks of the swarm that ref names.
func (c *Cluster) tasksNamed(ref string) []Task {
	if !c.InSwarm() {
		return nil
	}
	return c.Config.Swarm.Tasks(ref)
}

// containerOfTask returns the container of the first task that runs, or else of the first one that has a container.
// Only containers on a task's own node count. The caller must hold c.mu.
func (c *Cluster) containerOfTask(tasks []Task) (first []*Container) {
	for _, task := range tasks {
		isOther := func(found *Container) bool {
			isOwn := found.ID == task.ContainerID || hasTaskName(found)
			return !isOwn || NodeInfoOf(found.Engine).ID != task.NodeID
		}
		own := latest(slices.DeleteFunc(slices.Clone(c.index.byTask[task.ID]), isOther))
		if len(own) > 0 && own[0].State.Running && own[0].Engine.Answers() {
			return own
		}
		if len(first) == 0 {
			first = own
		}
	}
	return first
}

// containerByLabels is like containerOfTask, if the tasks are known only from the labels of their containers.
func (c *Cluster) containerByLabels(ref string) []*Container {
	isOther := func(found *Container) bool { return !hasTaskName(found) }
	return latest(slices.DeleteFunc(slices.Clone(c.index.byTask[ref]), isOther))
}

// hasTaskName reports whether a container has the name of the task in its labels. The labels alone prove nothing:
// docker commit copies them to an image, and so to all its containers.
func hasTaskName(c *Container) bool { return c.Name() == c.Labels.Get(labelTaskName) }

// latest returns the running container among those of a task or a slot, otherwise the newest.
func latest(found []*Container) []*Container {
	if len(found) < 2 {
		return found
	}
	best := slices.MinFunc(found, func(a, b *Container) int {
		switch {
		case a.State.Running != b.State.Running && a.State.Running:
			return -1
		case a.State.Running != b.State.Running:
			return 1
		}
		return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.ID, b.ID))
	})
	return []*Container{best}
}

// Unowned is like [Cluster.Reachable], for a container that is to be changed or removed.
// Containers of tasks belong to the swarm, so for these it returns an error unless force is
// set.
func (c *Cluster) Unowned(ref string, force bool) (*Container, error) {
	found, err := c.Reachable(ref)
	if err != nil || force || !c.InSwarm() || !IsTask(found) {
		return found, err
	}
	service := found.Labels.Get(labelServiceName)
	return nil, Errorf(errdefs.ErrConflict, "container %s is a task of the service %s, which would replace it: change the service with docker service update, scale or rm %s, or force it",
		found.Name(), service, service)
}

// IsTask reports whether a container is a task of a swarm.
func IsTask(c *Container) bool { return hasTaskLabel(c.Labels) }

// IsTaskContainer is IsTask for a container in an engine's inventory.
func IsTaskContainer(c *engine.Container) bool { return hasTaskLabel(c.Labels) }

// SwarmIDOf returns the swarm ID of a container with these labels, or "". A task has none: the label would come from
// its image, which any deployer can choose.
func SwarmIDOf(labels labelset.Set) string {
	if hasTaskLabel(labels) {
		return ""
	}
	return labels.Get(LabelSwarmID)
}

func hasTaskLabel(labels labelset.Set) bool {
	_, ok := labels.Lookup(labelTask)
	return ok
}
