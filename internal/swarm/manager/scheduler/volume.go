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

// slotKey identifies a replica of a service. A task and its replacements have the same slot.
type slotKey struct {
	service string
	slot    uint64
}

// volumeLocation records where the newest started task of a replica ran. That node holds the
// replica's local volumes.
type volumeLocation struct {
	task, node string
	created    time.Time
	// active is set if the task still runs and has not been told to stop, as in a start-first update.
	active bool
}

// trackVolume updates cs.volumeLocations for a task that changed from old to t. Either may be nil. A new
// leader rebuilds the locations from the stored tasks, without the rejected ones.
func (cs *clusterState) trackVolume(old, t *swarmv1.Task) {
	if t == nil {
		if key := slotOf(old); cs.volumeLocations[key].task == old.GetId() {
			delete(cs.volumeLocations, key)
		}
		return
	}
	if !hasLocalVolume(t) {
		return
	}
	known, ok := cs.volumeLocations[slotOf(t)]
	// The recorded task is followed even after an eviction, which makes hasStarted false.
	if !hasStarted(t) && known.task != t.GetId() {
		return
	}
	created := t.GetMeta().GetCreatedAt().AsTime()
	if !ok || !created.Before(known.created) {
		active := tasks.Occupies(t) && tasks.Wanted(t)
		cs.volumeLocations[slotOf(t)] = volumeLocation{t.GetId(), t.GetNodeId(), created, active}
	}
}

// waitsForVolumeNode reports whether the tasks of g must wait for room on the node that holds their
// volumes, instead of starting elsewhere. They wait if that node lacks only free resources or ports.
// They don't wait in a start-first update: the old task stops only after the new one runs, so waiting
// would deadlock.
func (cs *clusterState) waitsForVolumeNode(g *group) bool {
	if g.key.volumeNode == "" || !cs.nodes.MayFit(g.requirements, g.key.volumeNode) {
		return false
	}
	return !slices.ContainsFunc(g.tasks, func(t *swarmv1.Task) bool {
		return t != nil && cs.volumeLocations[slotOf(t)].active
	})
}

// volumeNodeReason returns the status message for tasks that wait for the node with their volumes.
// The message explains how to start them on another node.
func volumeNodeReason(why nodeset.Refusal, home *swarmv1.Node) string {
	name := home.GetDescription().GetHostname()
	return extension.NoSuitableNodeMessage(fmt.Sprintf("%s on %s, which has the data of this replica's local volume; "+
		"make room there, or add the constraint node.hostname!=%s to start it elsewhere without the data",
		why.Reason(), name, name))
}

func slotOf(t *swarmv1.Task) slotKey { return slotKey{t.GetServiceId(), t.GetSlot()} }

// hasStarted reports whether t is a replica that may have started and written to its volumes.
func hasStarted(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return t.GetNodeId() != "" && t.GetSlot() != 0 && state >= swarmv1.TaskState_STARTING && state != swarmv1.TaskState_REJECTED
}

// hasLocalVolume reports whether a task mounts a named volume that keeps its data on one node only.
func hasLocalVolume(t *swarmv1.Task) bool {
	for _, m := range t.GetSpec().GetContainer().GetMounts() {
		driver := m.GetVolumeOptions().GetDriverConfig()
		if m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != "" && placement.KeepsData(driver.GetName(), driver.GetOptions()) {
			return true
		}
	}
	return false
}
