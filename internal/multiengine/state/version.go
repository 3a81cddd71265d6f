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

// APIVersion returns the newest API version that skep and every engine of the cluster support.
func (c *Cluster) APIVersion() apiversion.Version {
	at := c.changes.Load()
	if found := c.version.Load(); found != nil && found.at == at {
		return found.version
	}
	v := apiversion.Max
	for _, m := range c.Members() {
		if id := m.Identity(); id != nil && m.State() != engine.Pending && id.API.Less(v) {
			v = id.API
		}
	}
	c.version.Store(&cachedVersion{v, at})
	return v
}
