package scheduler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// homeRequest asks for the node of a set of data: as its first home, as the target of a move, or for its standby.
type homeRequest struct {
	// stack is set if the data belongs at the home of that stack; see localvolume.HomeStack.
	stack string
	// home is the ID of a node that has some of the data or is about to. Otherwise planHomes sets it.
	home string
	// names has the data that gets a home.
	names []string
	// users need room at the home. With oneReplica, only one replica of each does.
	users      []*records.User
	oneReplica bool
	// candidates has the nodes that may be chosen. Of equal ones, the first is.
	candidates []*swarmv1.Node
	// preferred has the IDs of the nodes that the data should go to if it can, the best first.
	preferred []string
	// coming counts the other stacks that would come to a node too, by the node's ID.
	coming map[string]int
	// drawbacks has those of a standby's node, which are graver than all others, by the node's ID.
	drawbacks map[string][]int
}

// newRequest returns the request of a set, without a home or candidates.
func newRequest(set *datagroup.Set) *homeRequest {
	q := &homeRequest{users: set.Users, coming: map[string]int{}}
	for _, u := range set.Users {
		q.stack = cmp.Or(q.stack, localvolume.HomeStack(u.Service, u.Mount))
	}
	return q
}

// requestsOf returns a request for each set, except for those that only later replicas mount. fixed and allows are as in
// Preview.Homes.
func requestsOf(
	view *store.View, sets []*datagroup.Set, fixed map[string]string, allows func(string, *swarmv1.Node) bool,
) (all []*homeRequest) {
	nodes := byHostname(slices.Collect(view.Nodes.All()))
	for _, set := range sets {
		if !slices.ContainsFunc(set.Users, func(u *records.User) bool { return u.Slot == localvolume.FirstSlot(u.Service) }) {
			continue
		}
		q := newRequest(set)
		var homeless []*localvolume.Record
		for _, r := range set.Records {
			home := cmp.Or(records.Successor(view, r.NextHome()), fixed[r.Name])
			q.home = cmp.Or(q.home, home)
			if home == "" {
				homeless = append(homeless, r)
			}
		}
		q.names = records.NamesOf(homeless)
		if len(homeless) > 0 {
			isAnonymous := func(u *records.User) bool { return u.Mount.Target != "" && slices.Contains(q.names, u.Mount.Name) }
			needsSkep := slices.ContainsFunc(set.Users, isAnonymous)
			hasHome := func(r *localvolume.Record) bool { return r.Node.ID != "" || fixed[r.Name] != "" }
			homeless = append(homeless, slices.DeleteFunc(set.Beside(view), hasHome)...)
			q.candidates = slices.DeleteFunc(slices.Clone(nodes), func(n *swarmv1.Node) bool {
				return needsSkep && !records.KeepsAnonymous(n) || !suitsAll(n, homeless, allows)
			})
		}
		all = append(all, q)
	}
	return withUnmountedPaths(view, all)
}

// suitsAll reports whether a task on a node may use some data that has no home. allows may be nil.
func suitsAll(n *swarmv1.Node, homeless []*localvolume.Record, allows func(string, *swarmv1.Node) bool) bool {
	return !slices.ContainsFunc(homeless, func(r *localvolume.Record) bool {
		isExcluded := len(r.Candidates) > 0 && !slices.Contains(r.Candidates, n.GetId())
		return isExcluded || allows != nil && !allows(r.Name, n)
	})
}

// withUnmountedPaths adds the homes of stacks that have a recorded path, but mount no data yet. A deploy records its
// paths before it gives them to services. Such a record may also be left from an earlier deploy, so mounted data
// overrules it.
func withUnmountedPaths(view *store.View, all []*homeRequest) []*homeRequest {
	for resource := range view.Resources.ByKind(localvolume.DirectoryKind) {
		r := localvolume.Decode(resource)
		hasHome := slices.ContainsFunc(all, func(q *homeRequest) bool { return q.stack == r.Stack && q.home != "" })
		if r.Owner == "" && r.Node.ID != "" && !hasHome {
			all = slices.Insert(all, 0, &homeRequest{stack: r.Stack, home: r.NextHome()})
		}
	}
	return all
}

// presentHomes returns requests that only count the data with a home for the spread of stacks. Their replicas take no room.
func presentHomes(view *store.View, sets []*datagroup.Set) (all []*homeRequest) {
	for _, q := range requestsOf(view, sets, nil, nil) {
		if q.home != "" {
			all = append(all, &homeRequest{stack: q.stack, home: q.home})
		}
	}
	return all
}

// slots yields the slots that must run at the home. A job, and a service without replicas, count with their first slot.
func (q *homeRequest) slots(yield func(*swarmv1.Service, uint64) bool) {
	done := map[slotKey]bool{}
	for _, u := range q.users {
		count := uint64(1)
		isShared := !u.Mount.Writes || skeplabel.SharesData(u.Service.GetSpec().GetAnnotations())
		if isShared && !u.Mount.PerSlot && !q.oneReplica {
			count = min(max(1, u.Service.GetSpec().GetReplicated().GetReplicas()), localvolume.MaxSlots)
		}
		for slot := u.Slot; slot < u.Slot+count; slot++ {
			key := slotKey{u.Service.GetId(), slot}
			if !done[key] && !yield(u.Service, slot) {
				return
			}
			done[key] = true
		}
	}
}

// byHostname sorts nodes, and returns them.
func byHostname(nodes []*swarmv1.Node) []*swarmv1.Node {
	slices.SortStableFunc(nodes, func(a, b *swarmv1.Node) int {
		return cmp.Compare(a.GetDescription().GetHostname(), b.GetDescription().GetHostname())
	})
	return nodes
}
