package doctor

import (
	"cmp"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// homesByNode returns the stacks, and the services outside of stacks, that have data in use on each node, by its ID. Each is
// given by one of its records.
func homesByNode(data *stackdata.Data) map[string][]*localvolume.Record {
	homes := map[string][]*localvolume.Record{}
	for _, name := range data.Names {
		r := records.GetOrNew(data.View, name)
		hasSameOwner := func(other *localvolume.Record) bool {
			return cmp.Or(other.Stack, other.Owner) == cmp.Or(r.Stack, r.Owner)
		}
		if home := r.NextHome(); r.State == localvolume.Placed && r.Owner != "" && !slices.ContainsFunc(homes[home], hasSameOwner) {
			homes[home] = append(homes[home], r)
		}
	}
	return homes
}
