package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// A container is placed on the engine that has its volumes: a volume of the local driver is
// a directory of one engine, and any other engine would create an empty one of the same
// name.
//
// `docker volume create` creates a volume on all engines, so several may have it. Then the
// container goes to the engine where a container used the volume last. That is known from
// the containers that mount it, and for removed containers from nodeCache. Otherwise FindData measures it.
//
// In a swarm, the managers' record of a volume comes first: see VolumeRecord.

// lastUse is when a container last used a volume.
type lastUse struct {
	// writes is false for a container that only reads, or has never run. Such a use only keeps the containers of a new
	// volume together, so any other one counts as later.
	writes  bool
	running bool // a container uses it now
	at      time.Time
}

func (u lastUse) before(v lastUse) bool {
	switch {
	case u.writes != v.writes:
		return v.writes
	case u.running != v.running:
		return v.running
	}
	return u.at.Before(v.at)
}

// lastUseBy returns when a container last used one of its mounts.
func lastUseBy(c *engine.Container, m engine.Mount) lastUse {
	if c.State.Running || c.State.Restarting {
		return lastUse{writes: m.RW, running: true, at: c.State.StartedAt}
	}
	if Generation(c.Labels) > 0 && !HasStarted(&c.State) {
		return lastUse{} // a move has created it, and its volumes are still empty
	}
	at := c.Created
	for _, t := range []time.Time{c.State.StartedAt, c.State.FinishedAt} {
		if t.After(at) {
			at = t
		}
	}
	return lastUse{writes: m.RW && HasStarted(&c.State), at: at}
}

// keepsData reports whether a volume's data exists on its engine only.
func keepsData(v *engine.Volume) bool {
	return placement.KeepsData(v.Driver, VolumeOptions(v))
}

// volumeHolder is an engine that has a volume or is about to create it.
type volumeHolder struct {
	on   *Member
	used lastUse // zero if unknown
}

// latestUse returns the later of h.used and the use by the engine's containers.
func (h volumeHolder) latestUse(volume string) lastUse {
	used := h.on.lastUseOf(volume)
	if used.before(h.used) {
		return h.used
	}
	return used
}

// volumeHolders returns the engines that have a volume's data; c.scheduling must be held.
func (c *Cluster) volumeHolders(name string, listed volumeListing) (holders []volumeHolder) {
	lists := map[*Member]bool{}
	for _, m := range slices.Concat(listed.local, listed.plugin) {
		lists[m] = true
	}
	for _, m := range c.Members() {
		h, has := volumeHolder{on: m}, lists[m]
		for res := range m.reservations {
			if slices.Contains(res.volumes, name) && !res.expired() {
				has, h.used = true, lastUse{writes: true, running: true, at: res.since}
			}
		}
		if has {
			holders = append(holders, h)
		}
	}
	if len(holders) < 2 {
		return holders // no need to find the latest use
	}
	for i := range holders {
		holders[i].used = holders[i].latestUse(name)
	}
	return holders
}

// lastUseOf returns when a container last used a volume on the engine, or zero if that is unknown.
func (m *Member) lastUseOf(volume string) lastUse {
	last := m.view.lastVolumeUse(volume)
	for _, c := range m.Containers() {
		for _, mount := range c.Mounts {
			if mount.Type == "volume" && mount.Name == volume && last.before(lastUseBy(c, mount)) {
				last = lastUseBy(c, mount)
			}
		}
	}
	return last
}

// followVolumes returns the engines on which the container finds the data of its volumes,
// within r.Only; nil means all engines. Engines that the user's own constraints exclude are
// ignored. reason explains the restriction by a volume, for error messages. c.scheduling
// must be held.
func (c *Cluster) followVolumes(r *Request) (only map[*engine.Engine]bool, reason string, err error) {
	only = r.Only
	for _, name := range r.Volumes {
		var record *VolumeRecord
		if r.VolumePlugins[name] == "" {
			record = c.recordOf(name)
		}
		holders, err := c.recordedHolder(r, name, record)
		if err == nil && len(holders) == 0 {
			holders, err = c.allowedHolders(r, r.namedHolders(name, c.holdersFor(r, name)))
		}
		if err == nil {
			err = c.checkDeparted(r, name, holders)
		}
		if err != nil {
			return nil, "", err
		}
		if record != nil && record.NodeID == "" && !r.choosesCopy(name) {
			only = c.withoutCopies(only, record)
			if len(only) == 0 {
				return nil, "", onlyOlderCopies(name)
			}
			holders = slices.DeleteFunc(holders, func(h volumeHolder) bool { return record.hasCopy(h.on) })
		}
		if len(holders) == 0 {
			continue
		}
		latest := slices.MaxFunc(holders, func(a, b volumeHolder) int {
			switch {
			case a.used.before(b.used):
				return -1
			case b.used.before(a.used):
				return 1
			}
			return 0
		})
		if i := slices.IndexFunc(holders, func(h volumeHolder) bool { return h.on.Engine == r.Home }); i >= 0 {
			if holders[i].used != (lastUse{}) {
				latest = holders[i] // other nodes may have unrelated volumes of that name
			}
		}
		if latest.used != (lastUse{}) {
			holders = []volumeHolder{latest}
		}
		reason = "volume " + name + " is on node " + holders[0].on.Name()
		if len(holders) > 1 {
			reason = fmt.Sprintf("volume %s is on %d nodes", name, len(holders))
		}
		home := map[*engine.Engine]bool{}
		answers := false
		for _, h := range holders {
			if only == nil || only[h.on.Engine] {
				home[h.on.Engine] = true
			}
			answers = answers || h.on.Answers()
		}
		if !answers {
			return nil, "", unreachableVolume(reason)
		}
		if len(home) == 0 && slices.Contains(r.VolumesWithNode, name) {
			return nil, "", &placement.UnplaceableError{Summary: reason + ", and the node that you named has no copy; " +
				"leave the node out, or create an empty one first: docker volume create NODE/" + name}
		}
		if len(home) == 0 {
			// If the image is what is missing there, the caller copies it.
			obstacle := cmp.Or(r.Excluded(holders[0].on.Engine), "its other volumes are elsewhere")
			return nil, "", &placement.UnplaceableError{Summary: reason + ", where the container cannot run because " +
				obstacle + "; bring them together, or " + withoutDataHint}
		}
		only = home
	}
	return only, reason, nil
}

// unreachableVolume returns the error for a volume on engines that do not answer. where names both.
func unreachableVolume(where string) error {
	return Errorf(errdefs.ErrUnavailable, "%s, which is unreachable; wait for it, or %s", where, withoutDataHint)
}

// withoutDataHint tells users how to start a container without its data.
const withoutDataHint = "choose another node with -e constraint:node==NAME, which has a separate volume of that name"

// namedHolders returns the holder that the user has named as NODE/name, or all if there is none.
func (r *Request) namedHolders(volume string, holders []volumeHolder) []volumeHolder {
	i := slices.IndexFunc(holders, func(h volumeHolder) bool { return r.Only[h.on.Engine] })
	if i < 0 || !slices.Contains(r.VolumesWithNode, volume) {
		return holders
	}
	return holders[i : i+1]
}

// allowedHolders drops the engines that the user's own constraints exclude.
func (c *Cluster) allowedHolders(r *Request, holders []volumeHolder) ([]volumeHolder, error) {
	var known []volumeHolder
	var nodes []*placement.Node
	for _, h := range holders {
		if node := h.on.PlacementNode(); node != nil {
			known, nodes = append(known, h), append(nodes, node)
		}
	}
	conditions := r.Request
	conditions.Dependencies = nil // an option such as --link does not ask for other data
	allowed, err := c.Config.Policy.Allowed(nodes, &conditions)
	if err != nil {
		return nil, err
	}
	kept := make([]volumeHolder, len(allowed))
	for i, at := range allowed {
		kept[i] = known[at]
	}
	return kept, nil
}

// VolumeOptions returns the driver options of a volume.
func VolumeOptions(v *engine.Volume) map[string]string {
	var o struct{ Options map[string]string }
	_ = json.Unmarshal(v.Raw, &o) // cannot fail: it was decoded before
	return o.Options
}
