package model

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

const (
	// statusInterval is the minimum time between reads of the volumes' statuses without an event. The start and
	// the progress of a move have no events.
	statusInterval = 5 * time.Second
	// statusTimeout limits one read.
	statusTimeout = 10 * time.Second
)

// followVolumeStatuses polls the statuses of local volumes. It is apart from the inventory, because only the
// leader has them, and the other lists must not wait for an election.
func (s *session) followVolumeStatuses(ctx context.Context) error {
	statuses := &list{kind: volumeKind, read: s.readVolumeStatuses, costFactor: 4, idleInterval: statusInterval}
	return pollLists(ctx, s.statuses, s.withLatency(statuses)...)
}

// readVolumeStatuses never fails, because the pages work without statuses. Views keep the last ones while the
// leader does not answer, and have none if the manager lacks or denies the route. The same goes for snapshots.
func (s *session) readVolumeStatuses(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	switch all, err := s.api.Volumes(ctx, false); {
	case err == nil:
		s.update(func(c *cluster) { c.setVolumeStatuses(all) })
	case skepclient.IsFinal(err):
		s.update(func(c *cluster) { c.statuses = nil })
	}
	switch overview, err := s.api.Snapshots(ctx); {
	case err == nil:
		s.update(func(c *cluster) { c.snapshots = &overview })
	case skepclient.IsFinal(err):
		s.update(func(c *cluster) { c.snapshots = nil })
	}
	return nil
}

func (c *cluster) setVolumeStatuses(all []volumestatus.Volume) {
	c.statuses = make(map[string]*volumestatus.Volume, len(all))
	for _, v := range all {
		c.statuses[v.Name] = &v
	}
}

// viewVolumes returns the volumes of the engines, and those that only the swarm remembers, such as the volumes
// of nodes that are down.
func (c *cluster) viewVolumes(u users) []*Volume {
	out := make([]*Volume, 0, len(c.volumes))
	unlisted := maps.Clone(c.statuses)
	add := func(v Volume) {
		v.Status, v.UsedBy = c.statuses[v.Name], usersOf(v.Name, u.volumes)
		if v.Status != nil {
			v.UsedBy = append(v.UsedBy, v.Status.Services...) // a replica that waits has no container
			slices.SortFunc(v.UsedBy, compareNames)
			v.UsedBy = slices.Compact(v.UsedBy)
		}
		out = append(out, &v)
	}
	for _, v := range c.volumes {
		name := plainName(v.Name)
		switch {
		case c.statuses[name] == nil:
			add(*v)
		case unlisted[name] != nil: // with --node-names, the other copies follow; the status has them
			add(Volume{Name: name, Driver: v.Driver})
			delete(unlisted, name)
		}
	}
	for name, status := range unlisted {
		if status.State != volumestatus.Untracked {
			add(Volume{Name: name, Driver: "local"})
		}
	}
	if len(c.statuses) > 0 {
		slices.SortFunc(out, func(a, b *Volume) int { return compareNames(a.Name, b.Name) })
	}
	return out
}

// IsDirectory reports whether the volume is a directory of a machine, which skep does not remove.
func (v *Volume) IsDirectory() bool { return localvolume.IsDirectory(v.Name) }
