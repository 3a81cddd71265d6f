package state

import (
	"slices"
	"time"

	"github.com/skep/skep/internal/multiengine/placement"
)

// Where engines register themselves, a failed one leaves the discovery after a few minutes. Its volumes still count, or
// a container that is refused until then would start on an empty volume afterwards.

const (
	// departedRetention is how long the volumes of such an engine count.
	departedRetention = 24 * time.Hour
	// maxDeparted limits the number of such engines. The oldest are dropped first.
	maxDeparted = 1000
)

// departedEngine is an engine that did not answer when it left the discovery.
type departedEngine struct {
	node *placement.Node
	at   time.Time
	// volumes has its volumes with data of their own, by name.
	volumes map[string]lastUse
}

// recordDeparture records the volumes of an engine that leaves the discovery, unless it answers: an administrator has
// removed it then. A swarm has records instead. c.scheduling must be held.
func (c *Cluster) recordDeparture(m *Member) {
	node := m.PlacementNode()
	if node == nil || c.InSwarm() {
		return
	}
	c.departed = slices.DeleteFunc(c.departed, func(d departedEngine) bool { return d.node.ID == node.ID })
	if m.Answers() {
		return
	}
	d := departedEngine{node: node, at: time.Now(), volumes: map[string]lastUse{}}
	for _, v := range m.Volumes() {
		if keepsData(v) {
			d.volumes[v.Name] = m.lastUseOf(v.Name)
		}
	}
	c.departed = append(c.departed[max(0, len(c.departed)+1-maxDeparted):], d)
}

// checkDeparted returns an error if a departed engine has the data of a volume, and none of the holders has used it
// since. c.scheduling must be held.
func (c *Cluster) checkDeparted(r *Request, volume string, holders []volumeHolder) error {
	if r.RescheduledID != "" || r.choosesCopy(volume) {
		return nil
	}
	for _, d := range c.departed {
		used, has := d.volumes[volume]
		if !has || time.Since(d.at) > departedRetention || c.hasEngine(d.node.ID) {
			continue
		}
		if used.running {
			used.running, used.at = false, d.at
		}
		if slices.ContainsFunc(holders, func(h volumeHolder) bool { return !h.latestUse(volume).before(used) }) {
			continue
		}
		allowed, err := c.Config.Policy.Allowed([]*placement.Node{d.node}, &r.Request)
		if err == nil && len(allowed) > 0 {
			return unreachableVolume("volume " + volume + " is on node " + d.node.Name)
		}
	}
	return nil
}

func (c *Cluster) hasEngine(id string) bool {
	return slices.ContainsFunc(c.Members(), func(m *Member) bool { return hasIdentity(m) && m.Identity().ID == id })
}
