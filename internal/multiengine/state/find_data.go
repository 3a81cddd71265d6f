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

// A manager does not know the containers that were removed before it connected to an engine. If several engines have
// a volume and none has written to it since then, only the sizes show which one has the data.

// measureTimeout limits the wait for the sizes of an engine's volumes. The engine walks all their files.
const measureTimeout = 20 * time.Second

// FindData measures those volumes of a request that have no known writer, so that Reserve follows their data. It
// returns a warning for each volume that may have data on another engine than the container will get.
func (c *Cluster) FindData(ctx context.Context, r *Request) (warnings []string) {
	if r.RescheduledID != "" || (r.Home != nil && c.Config.RunHere) {
		return nil
	}
	r.foundOn = map[string]*Member{}
	for _, name := range r.Volumes {
		holders, isUnknown := c.holdersWithoutWriter(r, name)
		if !isUnknown {
			continue
		}
		filled, doubtful := measure(ctx, holders, name)
		doubtful = append(doubtful, c.pendingNames()...)
		chosen := chooseCopy(filled, name, r.Home)
		r.foundOn[name] = chosen
		switch {
		case len(filled) > 1:
			warnings = append(warnings, fmt.Sprintf("volume %s has data on %d nodes, and this manager has not seen "+
				"which was used last; it takes that on %s, unless you name another as NODE/%[1]s",
				name, len(filled), chosen.Name()))
		case len(doubtful) > 0:
			warnings = append(warnings, fmt.Sprintf("volume %s may have data on node %s, where it cannot be measured; "+
				"a container on another node gets a separate volume of that name", name, SomeOf(doubtful)))
		case chosen != nil: // a doubt is not recorded, because this request may end without showing its warning
			chosen.view.recordWrite(name, EngineNow(chosen.Engine))
		}
	}
	return warnings
}

// holdersWithoutWriter returns the engines that have a local volume. isUnknown is false if a record, a container or the
// request says where the data is.
func (c *Cluster) holdersWithoutWriter(r *Request, name string) (holders []*Member, isUnknown bool) {
	if r.choosesCopy(name) || r.VolumePlugins[name] != "" || r.NetworkVolumes[name] || c.recordOf(name) != nil {
		return nil, false
	}
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	listed := c.listingOf(name, "")
	known := c.volumeHolders(name, listed)
	if c.checkDeparted(r, name, known) != nil {
		return nil, false
	}
	var latest lastUse
	for _, h := range known {
		if used := h.latestUse(name); latest.before(used) {
			latest = used
		}
		holders = append(holders, h.on)
	}
	mayHaveMissedOne := slices.ContainsFunc(holders, func(m *Member) bool { return m.predates(latest.at) })
	isKnown := latest.writes && (latest.running || !mayHaveMissedOne)
	return holders, !isKnown && len(listed.plugin) == 0
}

// hadVolume reports whether the engine had a volume before the manager last connected to it, or may have.
func (m *Member) hadVolume(name string) bool {
	return slices.ContainsFunc(m.Volumes(), func(v *engine.Volume) bool {
		if v.Name != name || VolumeOptions(v)["type"] == "tmpfs" { // that is empty without a container
			return false
		}
		var listed struct{ CreatedAt time.Time }
		return json.Unmarshal(v.Raw, &listed) != nil || m.predates(listed.CreatedAt)
	})
}

// predates reports whether a time by the engine's clock is before the manager last connected to the engine.
func (m *Member) predates(at time.Time) bool {
	return EngineNow(m.Engine).Sub(at) > time.Since(m.Status().Connected)
}

// recordMount records the write of a container that the inventory does not show as started. With --rm, it may be gone
// before it is inspected, and after a short loss of the connection, the events are all that is left of it.
func (c *Cluster) recordMount(e *engine.Engine, ev engine.Event) {
	known := e.Container(ev.Actor.Attributes["container"])
	if ev.Actor.Attributes["read/write"] != "true" || (known != nil && HasStarted(&known.State)) {
		return
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	if m := c.members[e.Address().String()]; m != nil && m.Engine == e {
		m.view.recordWrite(ev.Actor.ID, time.Unix(0, ev.TimeNano))
	}
}

// chooseCopy returns home if that is among filled, or else the engine with the latest known use of a volume. It returns
// nil if filled is empty.
func chooseCopy(filled []*Member, volume string, home *engine.Engine) (chosen *Member) {
	for _, m := range filled {
		if m.Engine == home {
			return m
		}
		if chosen == nil || chosen.lastUseOf(volume).before(m.lastUseOf(volume)) {
			chosen = m
		}
	}
	return chosen
}

// measure returns the holders with data in a volume, and the names of those that may have some. It asks none if the
// manager has followed the volume since its creation, or there is no choice.
func measure(ctx context.Context, holders []*Member, volume string) (filled []*Member, doubtful []string) {
	if len(holders) < 2 || !slices.ContainsFunc(holders, func(m *Member) bool { return m.hadVolume(volume) }) {
		return nil, nil
	}
	engines := make([]*engine.Engine, len(holders))
	for i, m := range holders {
		engines[i] = m.Engine
	}
	replies := fanout.Ask(ctx, engines, measureTimeout, func(ctx context.Context, e *engine.Engine) (int64, error) {
		if !e.Answers() {
			return -1, nil
		}
		sizes, _ := e.VolumeSizes(ctx)
		if size, listed := sizes[volume]; listed {
			return size, nil
		}
		return -1, nil // the request has failed, or the volume mounts a directory
	})
	var unmeasured *Member
	for i, reply := range replies {
		switch m := holders[i]; {
		case reply.Value > 0, reply.Value < 0 && m.lastUseOf(volume).writes:
			filled = append(filled, m)
		case reply.Value < 0:
			unmeasured, doubtful = m, append(doubtful, m.Name())
		}
	}
	if len(filled) == 0 && len(doubtful) == 1 && unmeasured.Answers() { // a large volume takes too long
		return []*Member{unmeasured}, nil
	}
	return filled, doubtful
}

// DataLeftBehind returns a warning for each volume that has newer data on another engine than e. That happens if
// expressions exclude that engine, or the container stays on the manager's own machine because it uses a part of that.
// With expressions, a copy that was written to before is taken for the container's own.
func (c *Cluster) DataLeftBehind(r *Request, e *engine.Engine) (warnings []string) {
	staysHome := r.Home != nil && !c.Config.RunHere
	if !staysHome && !r.HasExpressions() {
		return nil
	}
	for _, name := range r.Volumes {
		var here lastUse
		local := c.listingOf(name, "").local
		if i := slices.IndexFunc(local, func(m *Member) bool { return m.Engine == e }); i >= 0 {
			here = local[i].lastUseOf(name)
		}
		if r.choosesCopy(name) || c.recordOf(name) != nil || (here.writes && !staysHome) {
			continue
		}
		isNewer := func(m *Member) bool { return m.lastUseOf(name).writes && here.before(m.lastUseOf(name)) }
		if i := slices.IndexFunc(local, isNewer); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("volume %s was last written to on node %s; this container gets the "+
				"separate volume of that name on node %s", name, local[i].Name(), e.Name()))
		}
	}
	return warnings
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
