package advice

import (
	"maps"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// StackHomes lists the nodes with the data that a stack should have at one home; see localvolume.HomeStack.
type StackHomes struct {
	Records []*localvolume.Record
	// Homes has the hostnames of the nodes with that data, sorted.
	Homes []string
	// Target is the hostname of the best node to gather the data on, and Move has the command for that. Both are empty
	// if there is one home, or if no move would work now.
	Target string
	Move   volumestatus.Ways
}

// HomesOf returns the homes of a stack.
func HomesOf(data *stackdata.Data, stack string) (h StackHomes) {
	v := data.View
	homes := map[string]string{}
	belongs := func(u *records.User) bool { return localvolume.HomeStack(u.Service, u.Mount) == stack }
	for _, name := range data.Names {
		if !slices.ContainsFunc(data.Users[name], belongs) {
			continue
		}
		if r := records.Get(v, name); r != nil && r.State == localvolume.Placed {
			h.Records = append(h.Records, r)
			homes[records.Successor(v, r.Node.ID)] = r.Node.String()
		}
	}
	if h.Homes = slices.Sorted(maps.Values(homes)); len(homes) > 1 {
		a := newAdvice(v, h.Records)
		h.Target = a.offerMove(data, nil)
		h.Move = a.ways
	}
	return h
}

// offerMove offers the moves that bring all records to one node, and returns its hostname or "". It prefers the node
// that has most of them, and then that of the last one: a task lists the data that it only reads last.
// suits may be nil.
func (a *advice) offerMove(data *stackdata.Data, suits func(*swarmv1.Node) bool) string {
	score := map[string]int{a.volumes[len(a.volumes)-1].Node.ID: 1}
	for _, r := range a.volumes {
		score[r.Node.ID] += 2
	}
	byScore := func(x, y *swarmv1.Node) int { return score[y.GetId()] - score[x.GetId()] }
	for _, n := range slices.SortedStableFunc(a.view.Nodes.All(), byScore) {
		if suits != nil && !suits(n) {
			continue
		}
		if names, moved := a.movesTo(data, n); len(names) > 0 {
			target := localvolume.NodeOf(n).String()
			a.volumes = append(a.volumes, moved...)
			a.offer(volumestatus.MoveData, "move the data, which stops its tasks briefly", a.arguments(names, " "+target)...)
			return target
		}
	}
	return ""
}

// movesTo returns one volume of each group that has to move to a node, and all records of those groups. It returns
// nothing if one of the moves would be refused.
func (a *advice) movesTo(data *stackdata.Data, n *swarmv1.Node) (names []string, moved []*localvolume.Record) {
	for _, r := range a.volumes {
		if r.Node.ID == n.GetId() || slices.Contains(records.NamesOf(moved), r.Name) {
			continue
		}
		g, err := datagroup.NewGroup(data, r.Name)
		if err != nil {
			return nil, nil
		}
		g = g.To(n, false)
		if g.CheckMove(n, nil) != nil || !g.KeepsCopiesOn(n.GetId()) {
			return nil, nil
		}
		names = append(names, r.Name)
		moved = append(moved, g.Records...)
	}
	return names, moved
}
