package scheduler

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file keeps room for the replicas that come back after the loss of a machine. They get it in this order:
//
//  1. The replicas that wait at the new home of their data.
//  2. The replicas of each lease whose home is lost, on the node of its standby.
//  3. One replica of each service that has no other left, by the names of the services.
//
// All other tasks get what remains. So the outcome does not depend on which tasks happen to arrive first, or to wait for
// other services, and forecast.go can run the same code for a machine that is not lost yet.

// reservations has the room that is kept in one round.
type reservations struct {
	// isLost reports whether the node with an ID is lost.
	isLost func(nodeID string) bool
	// kept has the room by slot. The slot is zero if any replica of the service may take it.
	kept map[slotKey]datagroup.Reservation
	// newHomes has the ID of the standby's node for each volume whose replicas have got their room there.
	newHomes map[string]string
	// leaseErrors says why the replicas of a lease have not, by its ID.
	leaseErrors map[string]error
}

// reserveForLostReplicas makes the reservations of a round. The caller must release them.
func (cs *clusterState) reserveForLostReplicas(r *round) {
	if !slices.ContainsFunc(cs.groupOrder, func(g *group) bool { return competes(g.first()) }) {
		return
	}
	var lost []*swarmv1.Task
	for n := range r.view.Nodes.ByState(swarmv1.NodeStatus_DOWN) {
		lost = slices.AppendSeq(lost, r.view.Tasks.ByNode(n.GetId()))
	}
	isLost := func(id string) bool { return tasks.NodeDown(r.view.Nodes.Get(id)) }
	r.reserved = cs.reserveForData(r, datagroup.Arrivals(r.view), r.demands(), isLost)
	for _, t := range lastReplicas(r.view, lost, isLost) {
		_, _ = cs.reserveLastReplica(r, r.reserved, t) // a replica without room says why in its own status
	}
}

// demands returns datagroup.Demands, which it computes on first use.
func (r *round) demands() []*datagroup.Demand {
	if r.leaseDemands == nil {
		r.leaseDemands = append([]*datagroup.Demand{}, datagroup.Demands(r.view)...)
	}
	return r.leaseDemands
}

// reserveForData has the steps 1 and 2.
func (cs *clusterState) reserveForData(r *round, arrivals, demands []*datagroup.Demand, isLost func(string) bool) *reservations {
	res := &reservations{
		isLost: isLost, kept: map[slotKey]datagroup.Reservation{}, newHomes: map[string]string{}, leaseErrors: map[string]error{},
	}
	for _, d := range slices.Concat(arrivals, demands) {
		if d.Lease != nil && !d.Lease.IsRevoked() && !isLost(d.Lease.Home.ID) {
			continue
		}
		taken, err := d.Reserve(r.view, cs.nodes)
		for _, room := range taken {
			key := slotKey{room.Task.GetServiceId(), room.Task.GetSlot()}
			cs.releaseKept(res, key) // a replica with data in two demands
			res.kept[key] = room
		}
		switch {
		case d.Lease == nil:
		case err != nil:
			res.leaseErrors[d.Lease.ID] = err
		default:
			for _, name := range d.Lease.Volumes {
				res.newHomes[name] = d.NodeID
			}
		}
	}
	return res
}

// lastReplicas returns a made-up task for each replicated service that has one of some lost tasks, and no replica on another node.
// The result is sorted by the names of the services.
func lastReplicas(view *store.View, lost []*swarmv1.Task, isLost func(string) bool) (all []*swarmv1.Task) {
	slots := map[*swarmv1.Service]uint64{}
	for _, t := range lost {
		s := view.Services.Get(t.GetServiceId())
		if s.GetSpec().GetReplicated() == nil || !tasks.Occupies(t) {
			continue
		}
		isWanted := slices.ContainsFunc(slices.Collect(view.Tasks.BySlot(s.GetId(), t.GetSlot())), tasks.Active)
		if isWanted {
			slots[s] = min(t.GetSlot(), cmp.Or(slots[s], t.GetSlot()))
		}
	}
	for s, slot := range slots {
		if !runsElsewhere(view, s, isLost) {
			all = append(all, datagroup.NextTask(view, s, slot))
		}
	}
	slices.SortFunc(all, func(a, b *swarmv1.Task) int {
		return cmp.Compare(a.GetServiceAnnotations().GetName(), b.GetServiceAnnotations().GetName())
	})
	return all
}

// runsElsewhere reports whether a service has a task that is meant to run on a node that is not lost.
func runsElsewhere(view *store.View, s *swarmv1.Service, isLost func(string) bool) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Wanted(t) && tasks.Occupies(t) && !isLost(t.GetNodeId()) {
			return true
		}
	}
	return false
}

// errNoNewHome means that a replica needs data that gets no new home.
var errNoNewHome = errors.New("its data gets no new home")

// lackError is the name of a path or a volume that the other nodes lack.
type lackError string

func (e lackError) Error() string { return "they lack " + string(e) }

// reserveLastReplica is step 3 for one task. It returns the replica's site, and the reason if it gets no room.
func (cs *clusterState) reserveLastReplica(r *round, res *reservations, t *swarmv1.Task) (*tasksite.Site, error) {
	s := r.view.Services.Get(t.GetServiceId())
	site := new(tasksite.SiteFor(r.view, cs.volumeSettings, s, t))
	if _, isKept := res.kept[slotKey{s.GetId(), t.GetSlot()}]; isKept {
		return site, nil
	}
	among, err := res.nodesFor(r.view, site)
	if err != nil {
		return site, err
	}
	needs := nodeset.NewGroup(t, tasks.NetworkDrivers(t, s, r.view.Networks.Find), cs.strategy)
	places := cs.nodes.Place(needs, 1, r.now, among...)
	if len(places) == 0 {
		return site, cs.explainLastReplica(r.view, needs, among, res)
	}
	res.kept[slotKey{service: s.GetId()}] = datagroup.Reservation{Task: t, Requirements: needs, Placement: places[0]}
	return site, nil
}

// nodesFor returns the IDs of the nodes that the data of a task allows after the loss. None means all.
func (res *reservations) nodesFor(view *store.View, site *tasksite.Site) (among []string, _ error) {
	home := site.Node
	if site.Required && res.isLost(home) {
		home = res.newHomes[site.Volumes[0]]
		if home == "" || slices.ContainsFunc(site.Volumes, func(name string) bool { return res.newHomes[name] != home }) {
			return nil, errNoNewHome
		}
	}
	if !site.Required && len(site.Restrictions) == 0 {
		return nil, nil
	}
	var lacking *localvolume.Record
	for n := range view.Nodes.All() {
		if site.Required && n.GetId() != home || res.isLost(n.GetId()) {
			continue
		}
		if r := site.Excludes(n.GetId()); r != nil {
			lacking = r
			continue
		}
		among = append(among, n.GetId())
	}
	if len(among) == 0 && lacking != nil {
		return nil, lackError(lacking.Name)
	}
	if len(among) == 0 {
		return nil, errors.New("there are none")
	}
	return among, nil
}

// explainLastReplica returns the reasons why the nodes that are left cannot take a task.
func (cs *clusterState) explainLastReplica(view *store.View, needs *nodeset.Group, among []string, res *reservations) error {
	var reasons []string
	for n := range view.Nodes.All() {
		if id := n.GetId(); !res.isLost(id) && (len(among) == 0 || slices.Contains(among, id)) {
			reasons = lists.AppendNew(reasons, cs.nodes.ExplainOn(needs, id).Reason())
		}
	}
	slices.Sort(reasons)
	return errors.New(cmp.Or(strings.Join(reasons, "; "), "there are none"))
}

// withOwnRoom calls place while the room that is kept for the tasks of g is free. If they do not take it, it is kept again.
func (cs *clusterState) withOwnRoom(r *round, g *group, place func()) {
	if r.reserved == nil {
		place()
		return
	}
	key := slotKey{g.key.service, g.first().GetSlot()}
	if _, isKept := r.reserved.kept[key]; !isKept {
		key.slot = 0
	}
	room, isKept := cs.releaseKept(r.reserved, key)
	updates := len(r.updates)
	moves := len(r.ongoingMoves) + len(r.volumeMoves)
	place()
	isAssigned := slices.ContainsFunc(r.updates[updates:], func(u statusUpdate) bool { return u.assigns() })
	if !isKept || isAssigned || len(r.ongoingMoves)+len(r.volumeMoves) > moves {
		return
	}
	if at, fits := cs.nodes.PlaceOn(room.Requirements, room.Placement.Node.GetId()); fits {
		room.Placement = at
		r.reserved.kept[key] = room
	}
}

// releaseKept gives back the room of one slot, and returns it if there was any.
func (cs *clusterState) releaseKept(res *reservations, key slotKey) (_ datagroup.Reservation, wasKept bool) {
	room, wasKept := res.kept[key]
	if wasKept {
		datagroup.Release(cs.nodes, room)
		delete(res.kept, key)
	}
	return room, wasKept
}

// releaseReservations gives back all reserved room. res may be nil.
func (cs *clusterState) releaseReservations(res *reservations) {
	if res == nil {
		return
	}
	byOrder := func(a, b slotKey) int { return cmp.Or(cmp.Compare(a.service, b.service), cmp.Compare(a.slot, b.slot)) }
	for _, key := range slices.SortedFunc(maps.Keys(res.kept), byOrder) {
		cs.releaseKept(res, key)
	}
}
