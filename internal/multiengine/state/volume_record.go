package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// VolumeRecord is what the managers of a swarm have stored about a local volume. It takes precedence over
// the reports of engines.
type VolumeRecord struct {
	// NodeID and NodeName identify the node with the current data. They are empty if there is none.
	NodeID, NodeName string
	// TargetID and TargetName identify the node that the volume is being moved to, if it is.
	TargetID, TargetName string
	// Undecided, unless empty, is a sentence that says why a user must choose the data, and how.
	Undecided string
	// Copies has the copies that are not current, by node ID.
	Copies map[string]VolumeCopy
}

// VolumeCopy is a copy of a volume that is not the current one.
type VolumeCopy struct {
	NodeName string
	// Superseded is when the copy stopped being current. It is zero if it never was.
	Superseded time.Time
}

// recordOf returns the record of a volume, or nil.
func (c *Cluster) recordOf(volume string) *VolumeRecord {
	if !c.InSwarm() {
		return nil
	}
	return c.Config.Swarm.Volume(volume)
}

func (v *VolumeRecord) movingError(name string) error {
	return Errorf(errdefs.ErrConflict,
		"volume %s is being moved from node %s to %s; wait, or run skep volume move --cancel %[1]s",
		name, v.NodeName, v.TargetName)
}

// recordedHolder returns the engine with the current data of a volume. It returns nil if there is no current
// data, or if the user has chosen another copy. c.scheduling must be held.
func (c *Cluster) recordedHolder(r *Request, name string, record *VolumeRecord) ([]volumeHolder, error) {
	switch {
	case record == nil:
		return nil, nil
	case record.TargetID != "":
		return nil, record.movingError(name)
	case record.Undecided != "" && !r.choosesCopy(name):
		return nil, Errorf(errdefs.ErrConflict, "%s", record.Undecided)
	case record.NodeID == "" || slices.Contains(r.VolumesWithNode, name):
		return nil, nil
	}
	var current []volumeHolder
	for _, m := range c.Members() {
		if m.nodeID() == record.NodeID {
			current = append(current, volumeHolder{on: m})
		}
	}
	switch {
	case r.choosesCopy(name):
		return c.allowedHolders(r, current)
	case len(current) == 0:
		return nil, unreachableVolume("volume " + name + " is on node " + record.NodeName)
	}
	return current, nil
}

// choosesCopy reports whether the user has named the node, and thereby the copy of a volume. Other conditions,
// such as labels and affinities, do not show that the user wants other data.
func (r *Request) choosesCopy(volume string) bool {
	return slices.Contains(r.VolumesWithNode, volume) || slices.ContainsFunc(r.Constraints, placement.NamesNode)
}

// withoutCopies removes the engines with outdated copies of a volume from only, where nil means all engines.
func (c *Cluster) withoutCopies(only map[*engine.Engine]bool, record *VolumeRecord) map[*engine.Engine]bool {
	rest := map[*engine.Engine]bool{}
	for _, m := range c.Members() {
		if !record.hasCopy(m) && (only == nil || only[m.Engine]) {
			rest[m.Engine] = true
		}
	}
	return rest
}

func (v *VolumeRecord) hasCopy(m *Member) bool {
	_, has := v.Copies[m.nodeID()]
	return has
}

func onlyOlderCopies(name string) error {
	return &placement.UnplaceableError{Summary: fmt.Sprintf("volume %s was given up, and each suitable node has an "+
		"older copy; remove one with docker volume rm NODE/%[1]s, or choose it: skep volume use %[1]s NODE", name)}
}

// nodeID returns the ID of the member's node in a swarm, or "".
func (m *Member) nodeID() string {
	if at := m.attributes.Load(); at != nil {
		return at.ID
	}
	return ""
}

// CheckStart returns an error if a stopped container would start on a volume that is being moved, or on a copy
// that was current when the container was created and no longer is.
func (c *Cluster) CheckStart(found *Container) error {
	node := found.Engine.Identity()
	if found.State.Running || node == nil {
		return nil
	}
	for _, m := range found.Mounts {
		if m.Type != "volume" {
			continue
		}
		record := c.recordOf(m.Name)
		switch {
		case record == nil:
		case record.TargetID != "" && (node.ID == record.NodeID || node.ID == record.TargetID):
			return record.movingError(m.Name)
		case found.Created.Before(record.Copies[node.ID].Superseded.Truncate(time.Second)): // lists have whole seconds
			return Errorf(errdefs.ErrConflict, "volume %s on node %s is an older copy by now (see skep volume ls); "+
				"create the container again, or make this copy the current one: skep volume use %[1]s %[2]s",
				m.Name, node.Name)
		}
	}
	return nil
}
