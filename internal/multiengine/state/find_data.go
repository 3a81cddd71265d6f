package state

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// A manager does not know the containers that were removed before it began to follow an engine. If several engines have
// a volume and none is known to have used it, only the sizes show which one has the data.

// measureTimeout limits the wait for the sizes of an engine's volumes. The engine walks all their files.
const measureTimeout = 20 * time.Second

// FindData measures those volumes of a request that have no known use, so that Reserve follows their data. It returns
// a warning for each volume that may have data on another engine than the container will get.
func (c *Cluster) FindData(ctx context.Context, r *Request) (warnings []string) {
	if r.RescheduledID != "" || (r.Home != nil && c.Config.RunHere) {
		return nil
	}
	for _, name := range r.Volumes {
		holders, isUnknown := c.holdersWithoutUse(r, name)
		if !isUnknown {
			continue
		}
		var filled, unmeasured []string
		if len(holders) > 1 && slices.ContainsFunc(holders, func(m *Member) bool { return m.hadVolume(name) }) {
			filled, unmeasured = measure(ctx, holders, name)
		}
		unmeasured = append(unmeasured, c.pendingNames()...)
		switch {
		case len(filled) > 1:
			warnings = append(warnings, fmt.Sprintf("volume %s has data on nodes %s, and no container shows which was "+
				"used last; to choose, name it NODE/%[1]s", name, SomeOf(filled)))
		case len(unmeasured) > 0:
			warnings = append(warnings, fmt.Sprintf("volume %s may have data on node %s, which has not answered; "+
				"a container on another node gets a separate volume of that name", name, SomeOf(unmeasured)))
		}
	}
	return warnings
}

// holdersWithoutUse returns the engines that have a local volume. isUnknown is false if a record, a container or the
// request says where the data is.
func (c *Cluster) holdersWithoutUse(r *Request, name string) (holders []*Member, isUnknown bool) {
	if r.choosesCopy(name) || r.VolumePlugins[name] != "" || r.NetworkVolumes[name] || c.recordOf(name) != nil {
		return nil, false
	}
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	listed := c.listingOf(name, "")
	for _, h := range c.volumeHolders(name, listed) {
		if h.latestUse(name) != (lastUse{}) {
			return nil, false
		}
		holders = append(holders, h.on)
	}
	return holders, len(listed.plugin) == 0
}

// hadVolume reports whether the engine had a volume before the manager began to follow it, or may have.
func (m *Member) hadVolume(name string) bool {
	return slices.ContainsFunc(m.Volumes(), func(v *engine.Volume) bool {
		var listed struct{ CreatedAt time.Time }
		if v.Name != name || json.Unmarshal(v.Raw, &listed) != nil {
			return v.Name == name
		}
		return EngineNow(m.Engine).Sub(listed.CreatedAt) > time.Since(m.added)
	})
}

// measure returns the names of the engines with data in a volume, and of those that could not tell. It records a use
// of the volume on the first kind.
func measure(ctx context.Context, holders []*Member, volume string) (filled, unmeasured []string) {
	engines := make([]*engine.Engine, len(holders))
	for i, m := range holders {
		engines[i] = m.Engine
	}
	replies := fanout.Ask(ctx, engines, measureTimeout, func(ctx context.Context, e *engine.Engine) (int64, error) {
		if !e.Answers() {
			return -1, nil
		}
		sizes, err := e.VolumeSizes(ctx)
		return sizes[volume], err
	})
	for i, reply := range replies {
		switch {
		case reply.Err != nil || reply.Value < 0:
			unmeasured = append(unmeasured, reply.From.Name())
		case reply.Value > 0:
			filled = append(filled, reply.From.Name())
			holders[i].view.recordData(volume)
		}
	}
	return filled, unmeasured
}

// pendingNames returns the names or addresses of the engines that this manager has never reached.
func (c *Cluster) pendingNames() (names []string) {
	for _, m := range c.Members() {
		if m.State() != engine.Pending {
			continue
		}
		if at := m.attributes.Load(); at != nil {
			names = append(names, at.Name)
		} else {
			names = append(names, m.Name())
		}
	}
	return names
}

// EnginesWithData returns the engines on which containers find the data of all these volumes. It returns nil if any
// engine will do, or none.
func (c *Cluster) EnginesWithData(ctx context.Context, volumes []string) map[*engine.Engine]bool {
	r := &Request{Volumes: volumes}
	c.FindData(ctx, r)
	c.roster.prepare()
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	only, _, _ := c.followVolumes(r) // the create of a container reports the error
	return only
}
