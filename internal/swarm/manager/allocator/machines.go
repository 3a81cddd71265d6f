package allocator

import (
	"net/netip"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// maxClaimed is how many addresses of the pools one worker can make new networks avoid: a quarter of the
// default pool.
const maxClaimed = 1 << 22

// avoidMachines makes new subnets avoid those that the nodes' machines use. If no other is free, they avoid
// those of the managers, so that a worker cannot cause an overlap there.
func (al *allocations) avoidMachines(view *store.View) {
	var managers, workers []netip.Prefix
	if al.ownSubnets != nil {
		managers = al.ownSubnets()
	}
	pools, _ := poolsOf(view)
	for n := range view.Nodes.All() {
		subnets := extension.SubnetsOf(n.GetDescription())
		if n.GetRole() == swarmv1.NodeRole_MANAGER {
			managers = append(managers, subnets...)
		} else {
			workers = append(workers, limitClaim(subnets, pools)...)
		}
	}
	al.space.Avoid(slices.Concat(managers, workers), managers)
}

// limitClaim returns the subnets that overlap a pool, as far as they fit into maxClaimed.
func limitClaim(subnets, pools []netip.Prefix) []netip.Prefix {
	var kept []netip.Prefix
	left := int64(maxClaimed)
	for _, subnet := range subnets {
		size := int64(1) << (32 - subnet.Bits())
		if size <= left && slices.ContainsFunc(pools, subnet.Overlaps) {
			kept, left = append(kept, subnet), left-size
		}
	}
	return kept
}
