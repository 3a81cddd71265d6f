package datagroup

import (
	"cmp"
	"iter"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Demand is the room that some replicas need on a node when their data comes there. They get all of it, or none.
type Demand struct {
	// Lease is nil if the data has arrived already.
	Lease  *localvolume.Lease
	NodeID string
	// Replicas are made-up tasks with the present specs of their services.
	Replicas []*swarmv1.Task
}

// Demands returns the demand of each lease on the node of its standby. If a node lacks the room for all, the earlier ones get it.
func Demands(v *store.View) []*Demand {
	var all []*Demand
	byVolume := map[string]*Demand{}
	for _, l := range records.Leases(v) {
		d := &Demand{Lease: l, NodeID: l.Witness.ID}
		all = append(all, d)
		for _, name := range l.Volumes {
			byVolume[name] = d
		}
	}
	if len(all) == 0 {
		return nil
	}
	for s, t := range replicasWithData(v) {
		for _, m := range localvolume.MountsOf(s, t) {
			// A reader without the label follows if it can, and does not hold the others back.
			if d := byVolume[m.Name]; d != nil && m.Bound && (m.Writes || standbyInterval(s) > 0) {
				d.Replicas = append(d.Replicas, NextTask(v, s, t.GetSlot()))
				break
			}
		}
	}
	slices.SortFunc(all, func(a, b *Demand) int { return slices.Compare(a.Lease.Volumes, b.Lease.Volumes) })
	return all
}

// Arrivals returns a demand for each replica that waits, and whose data has got another home since the replica last ran.
func Arrivals(v *store.View) (all []*Demand) {
	for s, t := range replicasWithData(v) {
		if tasks.WasAssigned(t) {
			continue
		}
		last := records.LastStarted(v, t, "")
		for _, m := range localvolume.MountsOf(s, t) {
			r := records.GetOrNew(v, m.Name)
			hasMoved := last != nil && r.State == localvolume.Placed && r.Node.ID != last.GetNodeId()
			if m.Bound && hasMoved && r.Move == nil {
				all = append(all, &Demand{NodeID: r.Node.ID, Replicas: []*swarmv1.Task{NextTask(v, s, t.GetSlot())}})
				break
			}
		}
	}
	return all
}

// replicasWithData yields one active task for each slot of the replicated services with local data.
func replicasWithData(v *store.View) iter.Seq2[*swarmv1.Service, *swarmv1.Task] {
	return func(yield func(*swarmv1.Service, *swarmv1.Task) bool) {
		for s := range v.Services.All() {
			if s.GetSpec().GetReplicated() == nil || !records.MayUseVolumes(s) {
				continue
			}
			active := slices.DeleteFunc(slices.Collect(v.Tasks.ByService(s.GetId())), func(t *swarmv1.Task) bool { return !tasks.Active(t) })
			slices.SortFunc(active, func(a, b *swarmv1.Task) int {
				return cmp.Or(cmp.Compare(a.GetSlot(), b.GetSlot()), records.ByAge(a, b))
			})
			for _, t := range slices.CompactFunc(active, func(a, b *swarmv1.Task) bool { return a.GetSlot() == b.GetSlot() }) {
				if !yield(s, t) {
					return
				}
			}
		}
	}
}

// NextTask returns a made-up task like the next one of a slot. It has no ID.
func NextTask(v *store.View, s *swarmv1.Service, slot uint64) *swarmv1.Task {
	t := tasks.Template(v.Cluster(), s, time.Time{})
	t.Slot = slot
	return t
}

// Reservation is the room of one replica on a node.
type Reservation struct {
	Task         *swarmv1.Task
	Requirements *nodeset.Group
	Placement    nodeset.Placement
}

// Reserve takes the room of a demand in a set of nodes. If a replica does not fit, it takes nothing, and returns the reason.
func (d *Demand) Reserve(v *store.View, nodes *nodeset.Set) (taken []Reservation, _ error) {
	for _, t := range d.Replicas {
		s := v.Services.Get(t.GetServiceId())
		needs := nodeset.NewGroup(t, tasks.NetworkDrivers(t, s, v.Networks.Find), nodeset.Spread)
		at, fits := nodes.PlaceOn(needs, d.NodeID)
		if fits {
			taken = append(taken, Reservation{t, needs, at})
			continue
		}
		why := nodes.ExplainOn(needs, d.NodeID).Reason()
		Release(nodes, taken...)
		return nil, records.Conflict("node %s cannot run service %s (%s)", localvolume.NodeOf(v.Nodes.Get(d.NodeID)), records.NameOf(s), why)
	}
	return taken, nil
}

// Release gives back the room that Reserve has taken.
func Release(nodes *nodeset.Set, taken ...Reservation) {
	for _, r := range taken {
		nodes.Undo(r.Requirements, r.Placement)
	}
}
