package swarmstate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Tasks implements state.Swarm. Of a slot, it returns only the task that runs and is meant to, if
// there is one; otherwise all, the newest first.
func (s *State) Tasks(ref string) (found []state.Task) {
	tasks := slices.DeleteFunc(tasksNamed(s.view(), ref), func(t *swarmv1.Task) bool { return t.GetSpec().GetContainer() == nil })
	slices.SortFunc(tasks, func(a, b *swarmv1.Task) int {
		newer := b.GetMeta().GetCreatedAt().AsTime().Compare(a.GetMeta().GetCreatedAt().AsTime())
		return cmp.Or(newer, cmp.Compare(a.GetId(), b.GetId()))
	})
	if i := slices.IndexFunc(tasks, isCurrent); i >= 0 {
		tasks = tasks[i : i+1]
	}
	for _, t := range tasks {
		found = append(found, taskOf(t))
	}
	return found
}

func isCurrent(t *swarmv1.Task) bool {
	return t.GetStatus().GetState() == swarmv1.TaskState_RUNNING && t.GetDesiredState() <= swarmv1.TaskState_COMPLETE
}

// tasksNamed returns the tasks that ref names: by ID, in full or short, as SERVICE.PLACE.ID, or as
// SERVICE.PLACE. The place is a slot or, in a global service, a node's ID.
func tasksNamed(v *store.View, ref string) []*swarmv1.Task {
	last := ref[strings.LastIndexByte(ref, '.')+1:]
	if t := v.Tasks.Get(last); t != nil && (ref == last || ref == swarmv1.TaskName(t)) {
		return []*swarmv1.Task{t}
	}
	name, place, dotted := strings.Cut(ref, ".")
	if !dotted {
		if len(ref) != state.ShortIDLen {
			return nil
		}
		return slices.Collect(v.Tasks.Prefix(ref))
	}
	service := v.Services.ByName(name)
	if service.GetSpec().GetAnnotations().GetName() != name || service == nil || place == "" {
		return nil
	}
	candidates := v.Tasks.ByNode(place)
	if slot, err := strconv.ParseUint(place, 10, 64); err == nil {
		candidates = v.Tasks.BySlot(service.GetId(), slot)
	}
	return slices.DeleteFunc(slices.Collect(candidates), func(t *swarmv1.Task) bool {
		return t.GetServiceId() != service.GetId() || swarmv1.TaskPlace(t) != place
	})
}

// Task returns the task with this ID, or nil.
func (s *State) Task(id string) *swarmv1.Task { return s.view().Tasks.Get(id) }

// NodeTasks implements state.Swarm.
func (s *State) NodeTasks(nodeID string) (found []state.Task) {
	for t := range s.view().Tasks.ByNode(nodeID) {
		if containerID(t) != "" {
			found = append(found, taskOf(t))
		}
	}
	return found
}

// ContainerTasks implements state.Swarm.
func (s *State) ContainerTasks(prefix string) (found []state.Task) {
	for t := range s.view().Tasks.Unordered() {
		if id := containerID(t); id != "" && strings.HasPrefix(id, prefix) {
			found = append(found, taskOf(t))
		}
	}
	return found
}

// TaskContainers implements state.Swarm.
func (s *State) TaskContainers(nodeID string) (all []container.Summary) {
	for t := range s.view().Tasks.ByNode(nodeID) {
		if containerID(t) != "" {
			all = append(all, summaryOf(t))
		}
	}
	return all
}

// containerID returns the ID that a node has reported for the container of a service's task, or "".
func containerID(t *swarmv1.Task) string {
	if t.GetSpec().GetContainer() == nil {
		return "" // the attachment of a user's container to a network
	}
	return t.GetStatus().GetContainer().GetContainerId()
}

func taskOf(t *swarmv1.Task) state.Task {
	running := containerState(t) == container.StateRunning
	return state.Task{ID: t.GetId(), NodeID: t.GetNodeId(), ContainerID: containerID(t), Running: running}
}

func containerState(t *swarmv1.Task) container.ContainerState {
	switch now := t.GetStatus().GetState(); {
	case now < swarmv1.TaskState_STARTING:
		return container.StateCreated
	case now <= swarmv1.TaskState_RUNNING:
		return container.StateRunning
	}
	return container.StateExited
}

// summaryOf returns the list entry of a task's container, without what only its engine knows.
func summaryOf(t *swarmv1.Task) container.Summary {
	spec := t.GetSpec().GetContainer()
	c := container.Summary{
		ID: containerID(t), Names: []string{"/" + swarmv1.TaskName(t)}, Labels: containerspec.Labels(t),
		Image: spec.GetImage(), Command: strings.Join(slices.Concat(spec.GetCommand(), spec.GetArgs()), " "),
		Created: t.GetMeta().GetCreatedAt().GetSeconds(), State: containerState(t),
		Ports: []container.PortSummary{}, Mounts: []container.MountPoint{},
		NetworkSettings: &container.NetworkSettingsSummary{Networks: map[string]*network.EndpointSettings{}},
	}
	if c.State == container.StateExited {
		c.Status = fmt.Sprintf("Exited (%d)", t.GetStatus().GetContainer().GetExitCode())
	}
	for _, m := range spec.GetMounts() {
		if m.GetType() == swarmv1.Mount_VOLUME {
			c.Mounts = append(c.Mounts, container.MountPoint{
				Type: mount.TypeVolume, Name: m.GetSource(), Destination: m.GetTarget(), RW: !m.GetReadonly(),
			})
		}
	}
	return c
}
