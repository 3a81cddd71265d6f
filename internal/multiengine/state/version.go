package state

import (
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
)

// cachedVersion caches APIVersion until an engine changes, because every request needs it.
type cachedVersion struct {
	version apiversion.Version
	at      uint64 // value of Cluster.changes before the computation started
}

// APIVersion returns the newest API version that skep and every engine of the cluster support. Clients keep
// the version, so an engine that has yet to answer counts as one with the old formats.
func (c *Cluster) APIVersion() apiversion.Version {
	at := c.changes.Load()
	if found := c.version.Load(); found != nil && found.at == at {
		return found.version
	}
	v, members := apiversion.Max, c.Members()
	if len(members) == 0 {
		v = apiversion.Base
	}
	for _, m := range members {
		newest := apiversion.Base
		if id := m.Identity(); id != nil && m.State() != engine.Pending {
			newest = id.API
		}
		v = v.Clamp(apiversion.Min, newest)
	}
	c.version.Store(&cachedVersion{v, at})
	return v
}
