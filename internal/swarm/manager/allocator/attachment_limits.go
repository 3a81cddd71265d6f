package allocator

import (
	"net/netip"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Nodes create and name attachments without a manager's decision, so these have limits. The limits
// apply to requests: stored attachments stay, even if they exceed them.
const (
	// maxAttachments is the number of attachments of one node. An engine's bridge has 1,023 ports, so
	// this is four networks for each container that it can run.
	maxAttachments = 4096
	// maxAliases and maxNameBytes limit one attachment. A proxy may have an alias for each of its sites.
	maxAliases   = 256
	maxNameBytes = 16 << 10
	// maxNodeNameBytes limits the names of all attachments of a node, which every manager and every node
	// of their networks keeps in memory. It is 512 bytes for each of maxAttachments.
	maxNodeNameBytes = 2 << 20
	// heldPerFree is how many addresses of a network a worker's attachments may hold for each free one.
	// So one worker leaves a ninth of what the others don't use.
	heldPerFree = 8
)

// nameBytes returns the size of the texts that a node has chosen for an attachment.
func nameBytes(t *swarmv1.Task) int {
	size := len(t.GetAnnotations().GetName()) + t.GetSpec().SizeVT()
	for _, a := range t.GetNetworks() {
		for _, alias := range a.GetAliases() {
			size += len(alias)
		}
	}
	return size
}

// checkLimits returns an error if the node of a new or renamed attachment must not have it.
func checkLimits(view *store.View, t *swarmv1.Task) error {
	count, size := 1, nameBytes(t)
	if size > maxNameBytes || len(t.GetNetworks()[0].GetAliases()) > maxAliases {
		return status.Errorf(codes.InvalidArgument,
			"a container can have %d aliases in a network, with %d KiB in all: use fewer or shorter ones",
			maxAliases, maxNameBytes>>10)
	}
	for other := range view.Tasks.ByNode(t.GetNodeId()) {
		if other.GetSpec().GetAttachment() != nil && other.GetId() != t.GetId() {
			count++
			size += nameBytes(other)
		}
	}
	if count > maxAttachments && view.Tasks.Get(t.GetId()) == nil {
		return status.Errorf(codes.ResourceExhausted,
			"this node has %d attachments of containers to networks of the swarm, which is the limit: "+
				"remove containers, or use another node", count-1)
	}
	if size > maxNodeNameBytes {
		return status.Errorf(codes.ResourceExhausted,
			"the names and aliases of this node's containers in networks of the swarm exceed %d MiB: "+
				"use fewer or shorter ones", maxNodeNameBytes>>20)
	}
	return nil
}

// checkRequested returns an error if an attachment asks for several addresses of one family.
func checkRequested(addresses []string) error {
	seen := map[int]bool{} // by the number of bits
	for _, text := range addresses {
		a, err := parseAddress(text)
		if err != nil {
			return status.Errorf(codes.InvalidArgument, "%.64q is not an IP address", text)
		}
		if seen[a.BitLen()] {
			return status.Error(codes.InvalidArgument,
				"a container can have one IPv4 and one IPv6 address in a network: ask for no more")
		}
		seen[a.BitLen()] = true
	}
	return nil
}

// checkShare returns an error if the new attachment t, which has its addresses but is not stored yet,
// leaves too few for other nodes.
func (al *allocations) checkShare(view *store.View, t *swarmv1.Task) error {
	node, attached := view.Nodes.Get(t.GetNodeId()), t.GetNetworks()[0]
	// Managers may use everything. While tasks move, engines attach the containers of skep's tasks.
	if node.GetRole() == swarmv1.NodeRole_MANAGER || extension.Moving(attached.GetNetwork()) {
		return nil
	}
	for _, a := range al.parse(attached) {
		pools, v6 := a.in.poolsFor(node)
		if a.Is6() {
			pools = v6
		}
		if !inRange(pools, a.Addr) {
			continue // a fixed address outside of --ip-range, which no task would get
		}
		var free uint64
		for _, p := range pools {
			free += p.Available()
		}
		held := al.heldBy(view, t.GetNodeId(), pools)
		if held >= heldPerFree*(free+1) {
			return status.Errorf(codes.ResourceExhausted,
				"containers of this node have %d addresses of network %s, and the last %d are kept for tasks "+
					"and other nodes: use another node, or a network that was created with a larger --subnet",
				held, a.in.name, free+1)
		}
	}
	return nil
}

// heldBy returns how many addresses in the ranges of pools the attachments of a node have.
func (al *allocations) heldBy(view *store.View, nodeID string, pools []*ipam.Pool) (held uint64) {
	for t := range view.Tasks.ByNode(nodeID) {
		l := al.leases[t.GetId()]
		if l == nil || t.GetSpec().GetAttachment() == nil {
			continue
		}
		for _, a := range l.own {
			if inRange(pools, a.Addr) {
				held++
			}
		}
	}
	return held
}

func inRange(pools []*ipam.Pool, a netip.Addr) bool {
	return slices.ContainsFunc(pools, func(p *ipam.Pool) bool { return p.InRange(a) })
}
