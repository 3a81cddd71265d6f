package docker

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// ForeignWriter implements [executor.Executor].
func (e *Executor) ForeignWriter(ctx context.Context, t *swarmv1.Task) (*executor.Writer, error) {
	var volumes []string
	for _, m := range localvolume.WithAnonymous(t) {
		source := path.Clean(m.GetSource())
		_, hasHome := extension.NotesOf(t).Homes.Of(source)
		if hasHome || (m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != "") {
			volumes = append(volumes, source)
		}
	}
	if len(volumes) == 0 {
		return nil, nil
	}
	filters := client.Filters{}.Add("label", containerspec.LabelNodeID)
	running, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{Filters: filters})
	if err != nil {
		return nil, engineError(ctx, err)
	}
	for _, c := range running.Items {
		if !mustStopBefore(c, t) {
			continue
		}
		for _, m := range c.Mounts {
			source := cmp.Or(m.Name, path.Clean(m.Source))
			if m.RW && slices.Contains(volumes, source) {
				return &executor.Writer{Container: containerName(c), Volume: source}, nil
			}
		}
	}
	return nil, nil
}

// mustStopBefore reports whether t must not share a volume with the container of a task.
//
// Of the tasks of Docker's swarm mode, only those in the slot of t count. During a takeover, the others
// share volumes with t as they did with its predecessor, and may be replaced only after t has started.
func mustStopBefore(c container.Summary, t *swarmv1.Task) bool {
	if c.Labels[containerspec.LabelNodeID] == t.GetNodeId() {
		return false
	}
	slot := t.GetServiceAnnotations().GetName() + "."
	if t.GetSlot() > 0 { // else the name has the ID of the node, which the engine does not share with skep
		slot += swarmv1.TaskPlace(t) + "."
	}
	return c.Labels[skeplabel.Task] != "" || strings.HasPrefix(c.Labels[containerspec.LabelTaskName], slot)
}

// hasTaskName reports whether a container has the name of the task in its labels. Those of an image that was made
// with docker commit have only the labels.
func hasTaskName(c container.Summary) bool {
	return containerName(c) == c.Labels[containerspec.LabelTaskName]
}

// containerName returns a container's own name, rather than that of a link to it, or else its ID.
func containerName(c container.Summary) string {
	for _, name := range c.Names {
		if name = strings.TrimPrefix(name, "/"); !strings.Contains(name, "/") {
			return name
		}
	}
	return c.ID
}
