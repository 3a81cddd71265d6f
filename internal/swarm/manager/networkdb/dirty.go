package networkdb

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
	b.forEachNode(n, func(node string) { b.dirtyNodes[node] = true })
}

// takeDirty returns the nodes that may have updates since its last call.
func (b *networkState) takeDirty() map[string]bool {
	for n := range b.dirtyNetworks {
		if allocated(n.object) {
			b.markDirty(n)
		}
	}
	nodes := b.dirtyNodes
	b.dirtyNodes = map[string]bool{}
	clear(b.dirtyNetworks)
	return nodes
}
