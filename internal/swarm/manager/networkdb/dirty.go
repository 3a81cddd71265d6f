package networkdb

import "maps"

// forEachNode calls f for each node that needs the network.
func (b *networkState) forEachNode(n *network, f func(node string)) {
	for id := range n.nodes {
		f(id)
	}
	if b.ingress[n] {
		for id, p := range b.nodes {
			if p.node != nil && !n.nodes[id] {
				f(id)
			}
		}
	}
}

func (b *networkState) markDirty(n *network) {
	if b.ingress[n] {
		b.allDirty = true
		return
	}
	maps.Copy(b.dirtyNodes, n.nodes)
}

// takeDirty returns the nodes that may have updates since its last call. If all is set, every node may.
func (b *networkState) takeDirty() (nodes map[string]bool, all bool) {
	for n := range b.dirtyNetworks {
		if allocated(n.object) {
			b.markDirty(n)
		}
	}
	nodes, all = b.dirtyNodes, b.allDirty
	b.dirtyNodes, b.allDirty = map[string]bool{}, false
	clear(b.dirtyNetworks)
	return nodes, all
}
