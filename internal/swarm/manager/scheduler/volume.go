package scheduler

import (
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// slotKey identifies a replica of a service across its successive tasks.
type slotKey struct {
	service string
	slot    uint64
}

// volumeLocation is the node with the local volumes of a replica: the node of its last started
// task.
type volumeLocation struct {
	task, node string
	created    time.Time
	// The task is running, and continues until its replacement runs.
	active bool
}

// trackVolume updates the location of a replica's volumes; either version of the task may be nil.
// The locations are computed from tasks in the store, so a new leader has the same.
func (cs *clusterState) trackVolume(old, t *swarmv1.Task) {
	if t == nil {
		if key := slotOf(old); cs.volumeLocations[key].task == old.GetId() {
			delete(cs.volumeLocations, key)
		}
		return
	}
	if !hasStarted(t) || !hasLocalVolume(t) {
		return
	}
	created := t.GetMeta().GetCreatedAt().AsTime()
	if known, ok := cs.volumeLocations[slotOf(t)]; !ok || !created.Before(known.created) {
		cs.volumeLocations[slotOf(t)] = volumeLocation{t.GetId(), t.GetNodeId(), created, tasks.Occupies(t) && tasks.Wanted(t)}
	}
}

// waitsForVolumeNode reports whether the tasks of a group wait until the node with their volumes
// has room. During an update, that node has room once the old task has ended. If the old task only
// stops when the new one runs, the new one must not wait for it.
func (cs *clusterState) waitsForVolumeNode(g *group) bool {
	if g.key.volumeNode == "" || !cs.nodes.MayFit(g.requirements, g.key.volumeNode) {
		return false
	}
	return !slices.ContainsFunc(g.tasks, func(t *swarmv1.Task) bool { return t != nil && cs.volumeLocations[slotOf(t)].active })
}

// volumeNodeReason returns the message for tasks that wait although other nodes may have room. It
// says how to start them elsewhere.
func volumeNodeReason(why nodeset.Refusal, home *swarmv1.Node) string {
	name := home.GetDescription().GetHostname()
	return extension.NoSuitableNodeMessage(fmt.Sprintf("%s on %s, which has the data of this replica's local volume; "+
		"make room there, or add the constraint node.hostname!=%s to start it elsewhere without the data",
		why.Reason(), name, name))
}

func slotOf(t *swarmv1.Task) slotKey { return slotKey{t.GetServiceId(), t.GetSlot()} }

// hasStarted reports whether a task may have written to its volumes.
func hasStarted(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return t.GetNodeId() != "" && t.GetSlot() != 0 && state >= swarmv1.TaskState_STARTING && state != swarmv1.TaskState_REJECTED
}

// hasLocalVolume reports whether a task mounts a named volume of the local driver, which is a
// directory of one node.
func hasLocalVolume(t *swarmv1.Task) bool {
	for _, m := range t.GetSpec().GetContainer().GetMounts() {
		driver := m.GetVolumeOptions().GetDriverConfig()
		if m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != "" && placement.KeepsData(driver.GetName(), driver.GetOptions()) {
			return true
		}
	}
	return false
}
