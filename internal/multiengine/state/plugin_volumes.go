package state

import (
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// An engine that does not list a plugin's volume creates an empty one of that name: a local one, unless the
// request names the plugin. So containers follow such volumes like local ones, unless the volume is shared. A local
// volume that mounts a network file system counts as a plugin's with the scope global.

// IsPlugin reports whether a volume driver is a plugin, and not the engine's own.
func IsPlugin(driver string) bool { return driver != "" && driver != "local" }

// samePlugin reports whether two names mean one plugin.
func samePlugin(a, b string) bool {
	return strings.TrimSuffix(a, ":latest") == strings.TrimSuffix(b, ":latest")
}

// volumeListing describes which engines list a volume.
type volumeListing struct {
	// local are the engines with a local volume that keeps data, and plugin those with a plugin's volume.
	local, plugin []*Member
	// global is set if all of plugin report that the volume has the same data everywhere.
	global bool
	// everywhere is set if plugin has all known engines.
	everywhere bool
}

// listingOf returns the engines that list a volume. Unless plugin is empty, only its volumes count.
func (c *Cluster) listingOf(name, plugin string) volumeListing {
	l := volumeListing{global: true, everywhere: true}
	for _, m := range c.Members() {
		all := m.Volumes()
		i := slices.IndexFunc(all, func(v *engine.Volume) bool {
			return v.Name == name && (plugin == "" || samePlugin(v.Driver, plugin))
		})
		if i >= 0 && !keepsData(all[i]) {
			l.plugin = append(l.plugin, m)
			l.global = l.global && (all[i].Scope == "global" || !IsPlugin(all[i].Driver))
			continue
		}
		if i >= 0 {
			l.local = append(l.local, m)
		}
		l.everywhere = l.everywhere && m.Identity() == nil
	}
	return l
}

// shared reports whether the volume is a plugin's, with the same data on all engines that list it. Many plugins
// for network storage report the scope local, so a volume that all engines list counts as shared, too.
func (l volumeListing) shared() bool {
	return len(l.plugin) > 0 && len(l.local) == 0 && (l.global || l.everywhere)
}

// holdersFor returns the engines on which a container finds the data of a volume, or nil if any engine will do.
// c.scheduling must be held.
func (c *Cluster) holdersFor(r *Request, name string) []volumeHolder {
	plugin := r.VolumePlugins[name]
	l := c.listingOf(name, plugin)
	var equal []*Member
	switch {
	case l.shared() && (l.everywhere || plugin != "" || r.NetworkVolumes[name]):
		return nil
	case l.shared(): // any other engine would create a local volume
		equal = l.plugin
	case r.RescheduledID != "": // it must leave its failed engine
		equal = slices.DeleteFunc(l.plugin, func(m *Member) bool { return !m.Answers() })
	default:
		holders := c.volumeHolders(name, l)
		if i := slices.IndexFunc(holders, func(h volumeHolder) bool { return h.on == r.foundOn[name] }); i >= 0 {
			holders[i].used = lastUse{writes: true, running: true, at: time.Now()}
		}
		return holders
	}
	holders := make([]volumeHolder, len(equal))
	for i, m := range equal {
		holders[i].on = m
	}
	return holders
}

// PluginVolume returns a plugin's volume or a network mount of this name and the first engine that lists it, or nil.
func (c *Cluster) PluginVolume(name string) (*engine.Volume, *engine.Engine) {
	for _, e := range c.Engines() {
		for _, v := range e.Volumes() {
			if v.Name == name && !keepsData(v) {
				return v, e
			}
		}
	}
	return nil, nil
}
