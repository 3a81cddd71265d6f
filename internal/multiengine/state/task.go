package state

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/taskfilter"
)

const labelServiceName = "com.docker.swarm.service.name"

// taskNames returns the names by which users refer to a container's task: first its ID, in full and
// shortened as in task lists, and SERVICE.SLOT, such as web.3.
func taskNames(labels engine.Labels) []string {
	id, name := labels[taskfilter.LabelID], labels[taskfilter.LabelName]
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

// containerByLabels returns the container of a task that is known only from its labels, as for skep manage.
func (x *index) containerByLabels(ref string) []*Container {
	return latest(slices.DeleteFunc(slices.Clone(x.byTask[ref]), lacksTaskName))
}

func lacksTaskName(c *Container) bool { return !taskfilter.IsTask(c.Labels, c.Name()) }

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
func (c *Cluster) Unowned(ctx context.Context, ref string, force bool) (*Container, error) {
	found, err := c.Reachable(ctx, ref)
	if err != nil || force || !c.InSwarm() || !IsTask(found) {
		return found, err
	}
	service := found.Labels.Get(labelServiceName)
	return nil, Errorf(errdefs.ErrConflict, "container %s is a task of the service %s, which would replace it: change the service with docker service update, scale or rm %s, or force it",
		found.Name(), service, service)
}

// IsTask reports whether a container is a task of a swarm.
func IsTask(c *Container) bool { return hasTaskLabel(c.Labels) }

// SwarmIDOf returns the swarm ID of a container with these labels, or "". A task has none: the label would come from
// its image, which any deployer can choose.
func SwarmIDOf(labels engine.Labels) string {
	if hasTaskLabel(labels) {
		return ""
	}
	return labels.Get(LabelSwarmID)
}

func hasTaskLabel(labels engine.Labels) bool {
	_, ok := labels[taskfilter.Label]
	return ok
}

// TaskCounts are the numbers of tasks' containers.
type TaskCounts struct{ Running, Paused, Stopped int }

// CountTasks counts the containers of an engine's tasks by the swarm's state.
func (c *Cluster) CountTasks(m *Member) (n TaskCounts) {
	if !c.InSwarm() {
		return n
	}
	paused := m.PausedTasks()
	for _, task := range c.Config.Swarm.NodeTasks(m.nodeID()) {
		switch {
		case !task.Running:
			n.Stopped++
		case slices.Contains(paused, task.ContainerID):
			n.Paused++
		default:
			n.Running++
		}
	}
	return n
}
