package volumes

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Linked is a set of volumes that should have one home, because tasks mount them together.
type Linked struct {
	Names []string
	// Suitable has the IDs of the nodes that meet the constraints of all services that mount one of the volumes.
	Suitable []string
	// Home is the ID of a node that has one of the volumes or is about to, or empty. It suits the stored services. The
	// planned constraints do not count here, because they may name a node that the data has left since.
	Home string
}

// Link returns the set that some volumes belong to. planned tells of services that may not exist yet.
func Link(v *store.View, planned skeplabel.Linked, names ...string) Linked {
	graph, nodes, homes := newMountGraph(v, nil), slices.Collect(v.Nodes.All()), map[string]bool{}
	linked := Linked{Names: graph.connected(slices.Concat(names, planned.Volumes)...)}
	for _, name := range linked.Names {
		homes[nextHome(cmp.Or(Get(v, name), &localvolume.Record{}))] = true
		for _, u := range graph.users[name] {
			nodes = slices.DeleteFunc(nodes, func(n *swarmv1.Node) bool {
				return graph.hasOneHome(name) && !MeetsConstraints(u.Service.GetSpec().GetTask(), n)
			})
		}
	}
	later, _ := constraint.Parse(planned.Constraints) // invalid constraints match no node
	for _, n := range nodes {
		if later.Match(n) {
			linked.Suitable = append(linked.Suitable, n.GetId())
		}
		if homes[n.GetId()] && tasks.NodeKeepsTasks(n) {
			linked.Home = n.GetId()
		}
	}
	return linked
}

// ImportTarget returns the ID of the one home of some volumes if that is up, or else of a node that suits their services,
// or "". Several imports into a new swarm go to the same node, because one service may need them all.
func ImportTarget(v *store.View, records ...*localvolume.Record) string {
	home, names := records[0].Node, NamesOf(records)
	isApart := slices.ContainsFunc(records, func(r *localvolume.Record) bool { return r.Node.ID != home.ID })
	if !isApart && !tasks.NodeDown(v.Nodes.Get(home.ID)) {
		return home.ID
	}
	linked := Link(v, skeplabel.Linked{}, names...)
	for _, id := range append([]string{linked.Home, Namesake(v, home).GetId()}, linked.Suitable...) {
		n := v.Nodes.Get(id)
		takesTasks := !tasks.NodeDown(n) && n.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE
		isLacking := func(name string) bool { return !slices.Contains(names, name) && isAbsentFrom(Get(v, name), id) }
		suits := slices.Contains(linked.Suitable, id) && !slices.ContainsFunc(linked.Names, isLacking)
		if takesTasks && CopiesLive(n) && suits {
			return id
		}
	}
	return ""
}

// Apart returns the volumes with another home than that of r which the users of r need together with it.
func Apart(v *store.View, settings localvolume.Settings, r *localvolume.Record, users []*User) (all []volumestatus.Apart) {
	for _, u := range users {
		for _, m := range localvolume.MountsOfSlot(u.Service, localvolume.FirstSlot(u.Service)) {
			other, _ := RecordFor(v, m)
			isBound := m.Bound && !u.Mount.PerSlot && settings.Waits(u.Service)
			if isBound && isHomeOf(r, u) && isHomeOf(other, u) && other.Node.ID != r.Node.ID {
				all = append(all, volumestatus.Apart{Service: u.Name(), Volume: m.Name, Node: other.Node.String()})
			}
		}
	}
	return all
}

func isHomeOf(r *localvolume.Record, u *User) bool {
	return r != nil && r.State == localvolume.Placed && r.Move == nil && r.SeparateCopy(u.Name()) == nil
}

// Follows reports whether the volume that binds t to its site moves when t cannot run there. A drain moves what the
// task writes to. A constraint does so only for the volume's owner and its stack, and only if all data of the task
// may move: a service that is added later must not stop a database.
func Follows(v *store.View, site *Site, t *swarmv1.Task) bool {
	home, service := v.Nodes.Get(site.Node), v.Services.Get(t.GetServiceId())
	stays := func(name string) bool {
		m, _ := MountOf(v, t, name)
		return !mayMove(m, cmp.Or(Get(v, name), site.Record))
	}
	isKeptByUser := home.GetSpec().GetAvailability() == swarmv1.NodeSpec_DRAIN && skeplabel.KeepsData(home.GetSpec().GetAnnotations())
	leavesAtShutdown := site.Required && !isKeptByUser && LeaseOf(v, site.Record.Name) != nil
	switch {
	case !site.Required, site.Unknown, site.Wait.Text != "", home.GetStatus().GetState() != swarmv1.NodeStatus_READY:
		return false
	case site.Record.SeparateCopy(nameOf(service)) != nil:
		return false
	case tasks.NodeKeepsData(home) && !leavesAtShutdown, skeplabel.IsOneOff(service):
		return false
	case tasks.Availability(home) == swarmv1.NodeSpec_DRAIN:
		return !stays(site.Record.Name)
	case MeetsConstraints(t.GetSpec(), home), site.Apart != nil, slices.ContainsFunc(site.Volumes, stays):
		return false
	}
	return !slices.ContainsFunc(site.Volumes, func(name string) bool {
		if m, _ := MountOf(v, t, name); !m.Writes {
			return len(Users(v)[name]) > 1 // two readers would take it from each other again and again
		}
		owner := v.Services.ByName(cmp.Or(Get(v, name), site.Record).Owner)
		return owner != nil && owner != service && (stackOf(owner) == "" || stackOf(owner) != stackOf(service))
	})
}

func stackOf(s *swarmv1.Service) string {
	return s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
}
