package tasksite

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Follows reports whether the volume that binds t to its site moves when t cannot run there. A drain moves what the
// task writes to. A constraint does so only for the volume's owner and its stack, and only if all data of the task
// may move: a service that is added later must not stop a database. Data that only readers have had follows its first
// writer for any reason.
func Follows(v *store.View, site *Site, t *swarmv1.Task) bool {
	home, service := v.Nodes.Get(site.Node), v.Services.Get(t.GetServiceId())
	stays := func(name string) bool {
		m, _ := records.MountOf(v, t, name)
		return !cmp.Or(records.Get(v, name), site.Record).MayMove(m)
	}
	isSettled := func(name string) bool {
		m, _ := records.MountOf(v, t, name)
		return !m.Writes || !records.GetOrNew(v, name).Unwritten
	}
	isKeptByUser := home.GetSpec().GetAvailability() == swarmv1.NodeSpec_DRAIN && skeplabel.KeepsData(home.GetSpec().GetAnnotations())
	leavesAtShutdown := site.Required && !isKeptByUser && records.LeaseOf(v, site.Record.Name) != nil
	switch {
	case !site.Required, site.Unknown, site.Wait.Text != "", home.GetStatus().GetState() != swarmv1.NodeStatus_READY:
		return false
	case site.Record.SeparateCopy(records.NameOf(service)) != nil:
		return false
	case tasks.NodeKeepsData(home) && !leavesAtShutdown, skeplabel.IsOneOff(service):
		return false
	case tasks.Availability(home) == swarmv1.NodeSpec_DRAIN:
		return !stays(site.Record.Name)
	case !slices.ContainsFunc(site.Volumes, isSettled):
		return true
	case records.MeetsConstraints(t.GetSpec(), home), site.Apart != nil, slices.ContainsFunc(site.Volumes, stays):
		return false
	}
	return !slices.ContainsFunc(site.Volumes, func(name string) bool {
		if m, _ := records.MountOf(v, t, name); !m.Writes {
			return len(records.Users(v)[name]) > 1 // two readers would take it from each other again and again
		}
		owner := v.Services.ByName(cmp.Or(records.Get(v, name), site.Record).Owner)
		return owner != nil && owner != service && (records.StackOf(owner) == "" || records.StackOf(owner) != records.StackOf(service))
	})
}
