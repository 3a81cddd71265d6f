package networkdb

import skepv1 "github.com/skep/skep/api/skep/v1"

// update is the change of one network that a node must receive.
type update struct {
	id       string
	version  uint64
	complete bool
	settings *skepv1.NetworkSettings // nil if they have not changed
	changed  []*entry
}

// diff returns the updates that bring a node up to date, and the networks that it no longer needs.
// sent has the versions sent before, and is updated.
func (b *networkState) diff(node string, sent map[string]uint64) (updates []update, left []string) {
	needs := b.networksFor(node)
	for id := range sent {
		if needs[id] == nil {
			left = append(left, id)
			delete(sent, id)
		}
	}
	for id, n := range needs {
		version, known := sent[id]
		if known && version == n.last {
			continue
		}
		u := update{id: id, version: n.last}
		if u.changed, u.complete = n.after(version); u.complete || n.settingsVersion > version {
			u.settings = n.settings
		}
		updates = append(updates, u)
		sent[id] = n.last
	}
	return updates, left
}

// networksFor returns the networks in which a node has endpoints, and the ingress networks. A node
// receives nothing about other networks.
func (b *networkState) networksFor(node string) map[string]*network {
	needs := map[string]*network{}
	p := b.nodes[node]
	if p == nil {
		return needs
	}
	for id := range p.endpoints {
		if n := b.networks[id]; allocated(n.object) {
			needs[id] = n
		}
	}
	if p.node != nil {
		for n := range b.ingress {
			needs[n.id] = n
		}
	}
	return needs
}
