// Package taskfilter tells the containers of a swarm's tasks from all others, in the lists and events of an engine.
// Managers keep a copy of the other containers only, so nodes leave the tasks out of what managers read for that copy.
package taskfilter

import "strings"

// Labels of the containers of tasks, in Docker's swarm mode and in skep's.
const (
	Label     = "com.docker.swarm.task"
	LabelID   = "com.docker.swarm.task.id"
	LabelName = "com.docker.swarm.task.name"
)

// IsTask reports whether a container has the name of the task in its labels. The labels alone prove nothing:
// docker commit copies them to an image, and so to all its containers.
func IsTask(labels map[string]string, names ...string) bool {
	_, labeled := labels[Label]
	for _, name := range names {
		if labeled && name != "" && strings.TrimPrefix(name, "/") == labels[LabelName] {
			return true
		}
	}
	return false
}

const (
	// maxContainers is the most containers that Events remembers. It misses the network events of further ones.
	maxContainers = 4096
	idLength      = 64
)

// Events recognizes the events of tasks in one engine's stream. The zero value is ready to use.
type Events struct {
	// containers has the IDs of the tasks' containers, because the events of networks have no labels.
	containers map[string]bool
}

// OfTask records an event, and reports whether it concerns only a task's container. A rename does not, because it
// changes the result of [IsTask]. Neither does the mount of a volume, which shows where the data is written.
func (e *Events) OfTask(kind, action, id string, attributes map[string]string) bool {
	if kind != "container" {
		return kind == "network" && e.containers[attributes["container"]]
	}
	ofTask := action != "rename" && IsTask(attributes, attributes["name"])
	switch {
	case !ofTask || action == "destroy":
		delete(e.containers, id)
	case len(id) > idLength: // the engine of a worker may send anything
	case e.containers == nil:
		e.containers = map[string]bool{id: true}
	case len(e.containers) < maxContainers:
		e.containers[id] = true
	}
	return ofTask
}
