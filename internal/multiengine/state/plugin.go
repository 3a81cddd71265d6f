package state

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
)

// Plugin is a driver that an engine has enabled, or has built in.
type Plugin struct {
	Kind PluginKind
	Name string
}

// PluginKind is what a plugin is a driver for.
type PluginKind string

// Kinds of plugins.
const (
	VolumePlugin PluginKind = "volume"
	LogPlugin    PluginKind = "log"
)

// String returns the plugin as messages name it.
func (p Plugin) String() string { return fmt.Sprintf("the %s plugin %.100s", p.Kind, p.Name) }

// EnginesWithPlugin returns the engines that may have a plugin, including those that do not answer. Only the nodes
// of a swarm report their plugins; other engines are assumed to have it. It returns an error if there is none.
func (c *Cluster) EnginesWithPlugin(p Plugin) ([]*engine.Engine, error) {
	var found []*engine.Engine
	members := c.Members()
	for _, m := range members {
		if m.mayHave(p) {
			found = append(found, m.Engine)
		}
	}
	if len(found) == 0 && len(members) > 0 {
		// Not "not found": clients would take that for a missing image, and pull it.
		return nil, Errorf(errdefs.ErrInvalidArgument, "no node has %s enabled: check the name, or run docker plugin "+
			"install or enable on a node; nodes report their plugins every 20 seconds", p)
	}
	return found, nil
}

func (m *Member) mayHave(wanted Plugin) bool {
	at := m.attributes.Load()
	if at == nil || !slices.ContainsFunc(at.Plugins, func(p Plugin) bool { return p.Kind == wanted.Kind }) {
		return true
	}
	isWanted := func(p Plugin) bool { return p.Kind == wanted.Kind && samePlugin(p.Name, wanted.Name) }
	// A volume may show a plugin before its node reports it.
	return slices.ContainsFunc(at.Plugins, isWanted) ||
		slices.ContainsFunc(m.Volumes(), func(v *engine.Volume) bool { return isWanted(Plugin{VolumePlugin, v.Driver}) })
}
