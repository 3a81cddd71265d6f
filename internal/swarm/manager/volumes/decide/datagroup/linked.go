package datagroup

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Linked is a set of volumes that should have one home, because tasks mount them together.
type Linked struct {
	Names []string
	// Suitable has the IDs of the nodes that meet the constraints of all services that mount one of the volumes.
	Suitable []string
	// Home is the ID of a node that has one of the volumes or is about to, or empty. It is one of Suitable.
	Home string
}

// Link returns the set that some volumes belong to.
func Link(v *store.View, names ...string) Linked {
	graph, nodes, homes := newMountGraph(v, nil), slices.Collect(v.Nodes.All()), map[string]bool{}
	linked := Linked{Names: graph.connected(names...)}
	for _, name := range linked.Names {
		homes[nextHome(cmp.Or(records.Get(v, name), &localvolume.Record{}))] = true
		for _, u := range graph.users[name] {
			nodes = slices.DeleteFunc(nodes, func(n *swarmv1.Node) bool {
				return graph.hasOneHome(name) && !records.MeetsConstraints(u.Service.GetSpec().GetTask(), n)
			})
		}
	}
	for _, n := range nodes {
		linked.Suitable = append(linked.Suitable, n.GetId())
		if homes[n.GetId()] && tasks.NodeKeepsTasks(n) {
			linked.Home = n.GetId()
		}
	}
	return linked
}

// Apart returns the volumes with another home than that of r which the users of r need together with it.
func Apart(v *store.View, settings localvolume.Settings, r *localvolume.Record, users []*records.User) (all []volumestatus.Apart) {
	for _, u := range users {
		for _, m := range localvolume.MountsOfSlot(u.Service, localvolume.FirstSlot(u.Service)) {
			other, _ := records.RecordFor(v, m)
			isBound := m.Bound && !u.Mount.PerSlot && settings.Waits(u.Service)
			if isBound && isHomeOf(r, u) && isHomeOf(other, u) && other.Node.ID != r.Node.ID {
				all = append(all, volumestatus.Apart{Service: u.Name(), Volume: m.Name, Node: other.Node.String()})
			}
		}
	}
	return all
}

func isHomeOf(r *localvolume.Record, u *records.User) bool {
	return r != nil && r.State == localvolume.Placed && r.Move == nil && r.SeparateCopy(u.Name()) == nil
}
