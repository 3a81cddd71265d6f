package datagroup

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// BundleOf returns the data of an import or a restore as a bundle that needs a home. services are all services that the
// swarm will have afterwards. If the load has a node, that is the only candidate.
func BundleOf(v *store.View, l localvolume.Load, services []*swarmv1.Service) *Bundle {
	b := &Bundle{Stack: l.Stack, New: l.Names, Home: l.Node.ID}
	var beside []*localvolume.Record // what the users mount besides the load
	for _, s := range services {
		for _, name := range l.Names {
			slot, m, isMounted := localvolume.SlotWith(s, name)
			if !isMounted || !m.Bound || skeplabel.IsOneOff(s) {
				continue
			}
			b.users = append(b.users, bundleUser{records.User{Service: s, Mount: m}, slot})
			for _, other := range localvolume.MountsOfSlot(s, slot) {
				if r := records.Get(v, other.Name); r != nil && !slices.Contains(l.Names, r.Name) && (other.NeedsHome || other.IsMachinePath) {
					beside = append(beside, r)
				}
			}
		}
	}
	for n := range v.Nodes.All() {
		lacksMount := slices.ContainsFunc(beside, func(r *localvolume.Record) bool { return isAbsentFrom(r, n.GetId()) })
		if n.GetId() == l.Node.ID || l.Node.ID == "" && CheckStaging(n) == nil && !lacksMount {
			b.Candidates = append(b.Candidates, n)
		}
	}
	slices.SortStableFunc(b.Candidates, func(x, y *swarmv1.Node) int {
		return cmp.Compare(x.GetDescription().GetHostname(), y.GetDescription().GetHostname())
	})
	b.Preferred = preferredFor(v, l, beside)
	return b
}

// preferredFor returns the homes of the data that stays beside a load, then its own present homes, and then the machines
// that had it before.
func preferredFor(v *store.View, l localvolume.Load, beside []*localvolume.Record) (ids []string) {
	var own []*localvolume.Record
	for _, name := range l.Names {
		own = append(own, records.GetOrNew(v, name))
	}
	for _, r := range slices.Concat(beside, own) {
		if r.Node.ID != "" {
			ids = lists.AppendNew(ids, r.Node.ID)
		}
	}
	for _, r := range own {
		if n := records.Namesake(v, r.Node); n != nil {
			ids = lists.AppendNew(ids, n.GetId())
		}
	}
	for n := range v.Nodes.All() {
		if l.SavedOn != "" && n.GetDescription().GetHostname() == l.SavedOn {
			ids = lists.AppendNew(ids, n.GetId())
		}
	}
	return ids
}

// CheckStaging returns an error if a node cannot stage the data of an import or a restore now.
func CheckStaging(n *swarmv1.Node) error {
	return checkEnd(n, localvolume.NodeOf(n))
}

// WithOneReplica returns a bundle that needs room only for one replica of each of its users.
func (b *Bundle) WithOneReplica() *Bundle {
	least := *b
	least.users = slices.Clone(b.users)
	for i := range least.users {
		least.users[i].Mount.PerSlot = true
	}
	return &least
}

// WithoutReplicas returns a bundle that needs no room.
func (b *Bundle) WithoutReplicas() *Bundle {
	least := *b
	least.users = nil
	return &least
}
