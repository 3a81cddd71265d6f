package state

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// VolumeRecord is what the managers of a swarm have stored about a local volume. It takes precedence over
// the reports of engines.
type VolumeRecord struct {
	// NodeID and NodeName identify the home. They are empty if there is none.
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
	// Caution says in words that follow "the copy" why it must not be deleted unseen. It is empty for most copies.
	Caution string
}

// Warning returns the Caution as a clause to append to a mention of the copy, or "".
func (c VolumeCopy) Warning() string {
	if c.Caution == "" {
		return ""
	}
	return ", and " + c.Caution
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

// LabelOwnCopies lists the volumes, separated by colons, of which a user has given a container another copy than the
// current one. Their records do not keep it from starting.
const LabelOwnCopies = "skep.own-copies"

// CheckCopy returns an error if, by the record of a volume, an engine does not have its current copy.
func (c *Cluster) CheckCopy(e *engine.Engine, name string) error {
	record, node := c.recordOf(name), NodeInfoOf(e)
	if record == nil {
		return nil
	}
	older, isOlder := record.Copies[node.ID]
	switch {
	case record.Undecided != "":
		return Errorf(errdefs.ErrConflict, "%s", record.Undecided)
	case isOlder, record.NodeID != "" && record.NodeID != node.ID:
		return Errorf(errdefs.ErrConflict, "volume %s on node %s is an older copy or a separate one%[3]s (see skep volume "+
			"ls); create the container again, or make this copy the current one: skep volume use %[1]s %[2]s",
			name, node.Name, older.Warning())
	}
	return nil
}

// RecordedVolumes returns the volumes and directories among mounts that have a record.
func (c *Cluster) RecordedVolumes(mounts []engine.Mount) (names []string) {
	for _, m := range mounts {
		if name := cmp.Or(m.Name, path.Clean(m.Source)); c.recordOf(name) != nil {
			names = append(names, name)
		}
	}
	return names
}

// CheckStart returns an error if a stopped container would start on a volume that is being moved, or on other data
// than the current one, unless its user has chosen that.
func (c *Cluster) CheckStart(ctx context.Context, found *Container) error {
	if found.State.Running {
		return nil
	}
	node := NodeInfoOf(found.Engine).ID
	for _, name := range c.RecordedVolumes(found.Mounts) {
		record := cmp.Or(c.recordOf(name), &VolumeRecord{})
		if record.TargetID != "" && (node == record.NodeID || node == record.TargetID) {
			return record.movingError(name)
		}
		if slices.Contains(strings.Split(found.Labels.Get(LabelOwnCopies), ":"), name) {
			continue
		}
		if err := c.CheckCopy(found.Engine, name); err != nil {
			return err
		}
		if err := c.Config.Swarm.CheckHome(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
