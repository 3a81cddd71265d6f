package scheduler

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file chooses the nodes for data: its first home, and the target of a drain, an import, a restore or a standby. Each
// set of data (see datagroup.Sets) is a request, and gets the node that ranks best for it (see rank). The replicas of a
// request take their room on that node before the next one is ranked, even if they have no task yet.
//
// Nothing of the plan is stored. It is made again in each round that needs it, and a home becomes a fact only when
// a task claims it. The choice does not depend on the number of tasks on a node, so the services that start between
// the preview of a deploy and that claim do not change it.

// homePlan has the homes that new data would get now.
type homePlan struct {
	cs    *clusterState
	round *round
	// homes has the ID of a node for each name without a home. problems has a sentence for such a name if even that
	// node cannot run all its services.
	homes, problems map[string]string
	// stacks counts the present and planned requests, by node ID and stack.
	stacks map[string]map[string]int
	// recorded has the IDs of the present homes, by stack. A planned home may yet change, as with a new leader.
	recorded map[string][]string
	// replicas has the replicas of each request that do not run at its home in their present version.
	replicas map[*homeRequest][]replica
	// unstarted has those of the replicas that have no room on any node yet.
	unstarted []replica
}

// replica is a slot that must run at the home of a request. Its group has one made-up task.
type replica struct {
	*group
	request *homeRequest
}

// Homes returns the ID of a node for each name in the first slots of planned that needs a home and has none, or else a
// sentence in problems. Network storage, and volumes of which each node has its own copy, get neither.
//
// planned has the services of a stack as a deploy would store them. Each replaces the stored service with its ID. fixed
// has the nodes of data that exists without a record, by name. allows can exclude a node for a name, and may be nil.
//
// The scheduler makes the same choice for data that has a localvolume.HomeStack. Other data gets the returned
// node only if the caller records it.
func (p Preview) Homes(
	planned []*swarmv1.Service, fixed map[string]string, allows func(name string, n *swarmv1.Node) bool,
) (homes, problems map[string]string) {
	view := p.round.view
	sets := datagroup.Sets(stackdata.ReadFor(view, slices.Values(servicesAfter(view, planned))))
	plan := p.cs.planHomes(p.round, requestsOf(view, sets, fixed, allows))
	homes = map[string]string{}
	problems = map[string]string{}
	for _, s := range planned {
		for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
			if problem := plan.problems[m.Name]; problem != "" {
				problems[m.Name] = problem
			} else if home := plan.homes[m.Name]; home != "" {
				homes[m.Name] = home
			}
		}
	}
	return homes, problems
}

// servicesAfter returns the services that the swarm will have when some are deployed.
func servicesAfter(view *store.View, planned []*swarmv1.Service) []*swarmv1.Service {
	all := slices.DeleteFunc(slices.Collect(view.Services.All()), func(s *swarmv1.Service) bool {
		return slices.ContainsFunc(planned, func(p *swarmv1.Service) bool { return p.GetId() == s.GetId() })
	})
	for _, s := range planned {
		s = store.Copy(s)
		s.SpecVersion = nil
		s.AnonymousVolumes = view.Services.Get(s.GetId()).GetAnonymousVolumes()
		all = append(all, s)
	}
	return all
}

// dataSets returns the sets of all data, which it computes on first use.
func (r *round) dataSets() []*datagroup.Set {
	if r.sets == nil {
		r.sets = append([]*datagroup.Set{}, datagroup.Sets(stackdata.Read(r.view))...)
	}
	return r.sets
}

// setWith returns the set of a volume. It is empty if no present spec needs the volume.
func (r *round) setWith(volume string) *datagroup.Set {
	for _, set := range r.dataSets() {
		if set.Has(volume) {
			return set
		}
	}
	return new(datagroup.Set)
}

// goesWithTask reports whether a set follows the task of g to the node that ranks best for that task. That is so if no stack and no
// other service needs it, and if each of several replicas has its own: those must spread.
func goesWithTask(set *datagroup.Set, g *group) bool {
	hasCommonData := slices.ContainsFunc(set.Users, func(u *records.User) bool {
		return u.Service.GetId() == g.key.service && (!u.Mount.PerSlot || localvolume.HasOneReplica(u.Service))
	})
	return newRequest(set).stack == "" && (!hasCommonData || !isShared(set, g))
}

// isShared reports whether another service than that of g follows a set.
func isShared(set *datagroup.Set, g *group) bool {
	return slices.ContainsFunc(set.Users, func(u *records.User) bool { return u.Service.GetId() != g.key.service })
}

// reserveForNewData reserves the node that should get the new data of the task of g. It returns one placement or none.
func (cs *clusterState) reserveForNewData(r *round, g *group) []nodeset.Placement {
	set := r.setWith(g.site.NewData)
	if goesWithTask(set, g) {
		return nil
	}
	home := cs.homePlanOf(r).homes[g.site.NewData]
	if places := cs.reserveAllowed(r, g, []string{home}, g.site.Allows); len(places) > 0 || !isShared(set, g) {
		return places
	}
	return cs.reserveBest(r, g, set, g.site.Allows)
}

// reserveBest reserves the allowed node that can run the task of g, and ranks best for a set of its data. It returns one
// placement or none. The set stays together if it can, even if its parts leave in several moves.
func (cs *clusterState) reserveBest(r *round, g *group, set *datagroup.Set, allows func(string) bool) []nodeset.Placement {
	q := newRequest(set)
	q.candidates = byHostname(slices.DeleteFunc(slices.Collect(r.view.Nodes.All()), func(n *swarmv1.Node) bool {
		return !allows(n.GetId()) || !cs.nodes.Fits(g.requirements, n.GetId())
	}))
	if len(q.candidates) == 0 {
		return nil
	}
	for _, m := range slices.Concat(r.volumeMoves, r.ongoingMoves) {
		r.placed[slotKey{m.group.key.service, m.group.first().GetSlot()}] = true // it has its room on the target
	}
	for _, m := range r.volumeMoves {
		if target := m.placement.Node.GetId(); set.Has(m.volume) {
			q.preferred = append(q.preferred, target)
		} else {
			q.coming[target]++
		}
	}
	for _, record := range set.Records {
		q.preferred = append(q.preferred, record.NextHome())
	}
	cs.planHomes(r, append(presentHomes(r.view, r.dataSets()), q))
	return cs.reserveAmong(r, g, 1, []string{q.home})
}

// homePlanOf returns the plan of a round, which it makes on first use.
func (cs *clusterState) homePlanOf(r *round) *homePlan {
	if r.homePlan == nil {
		r.homePlan = cs.planHomes(r, requestsOf(r.view, r.dataSets(), nil, nil))
	}
	return r.homePlan
}

// planHomes gives each request a home. It leaves the reservations on the nodes as they were. It uses cs only for the
// replicas of users.
func (cs *clusterState) planHomes(r *round, requests []*homeRequest) *homePlan {
	p := &homePlan{
		cs: cs, round: r, homes: map[string]string{}, problems: map[string]string{}, recorded: map[string][]string{},
		stacks: map[string]map[string]int{}, replicas: map[*homeRequest][]replica{},
	}
	for _, q := range requests {
		for _, t := range p.addReplicas(q) {
			allocation := cs.allocationOf(t)
			cs.nodes.Release(t.GetNodeId(), allocation)
			defer cs.nodes.Allocate(t.GetNodeId(), allocation)
		}
	}
	// Requests with few choices come first, so that the others do not take their room. Those with a home have none.
	choices := map[*homeRequest]int{}
	for _, q := range requests {
		for _, n := range q.candidates {
			choices[q] += oneIf(q.home == "" && p.misfits(n, q) == 0)
		}
	}
	slices.SortStableFunc(requests, func(a, b *homeRequest) int { return choices[a] - choices[b] })
	for i, q := range requests {
		p.recorded[q.stack] = append(p.recorded[q.stack], q.home)
		if q.home == "" {
			q.home = p.bestNode(q, requests[i:])
		}
		problem, undo := p.reserve(q.home, q)
		defer undo()
		for _, name := range q.names {
			p.homes[name] = q.home
			p.problems[name] = problem
		}
		if p.stacks[q.home] == nil {
			p.stacks[q.home] = map[string]int{}
		}
		p.stacks[q.home][q.stack]++
	}
	return p
}

// addReplicas finds the replicas that need room at the home of q. It returns the tasks that they will replace.
func (p *homePlan) addReplicas(q *homeRequest) (replaced []*swarmv1.Task) {
	view := p.round.view
	for s, slot := range q.slots {
		placed := slices.DeleteFunc(slices.Collect(view.Tasks.BySlot(s.GetId(), slot)),
			func(t *swarmv1.Task) bool { return !tasks.Occupies(t) })
		stays := func(t *swarmv1.Task) bool { return t.GetNodeId() == q.home && tasks.UpToDate(s, t) }
		if slices.ContainsFunc(placed, stays) || p.round.placed[slotKey{s.GetId(), slot}] {
			continue
		}
		t := tasks.New(view.Cluster(), s, slot, "", p.round.now)
		next := replica{&group{tasks: []*swarmv1.Task{t}}, q}
		next.requirements = nodeset.NewGroup(t, tasks.NetworkDrivers(t, s, view.Networks.Find), p.cs.strategy)
		next.site = &tasksite.Site{}
		p.replicas[q] = append(p.replicas[q], next)
		replaced = append(replaced, placed...)
		if len(placed) == 0 && competes(t) {
			p.unstarted = append(p.unstarted, next)
		}
	}
	return replaced
}

// bestNode returns the ID of the best candidate of q, or "". open has q and the requests that get their homes after it.
func (p *homePlan) bestNode(q *homeRequest, open []*homeRequest) (best string) {
	ofStack := slices.DeleteFunc(slices.Clone(open), func(other *homeRequest) bool { return other.stack != q.stack })
	var bestRank []int
	for _, n := range q.candidates {
		if rank := p.rank(n, q, ofStack); best == "" || slices.Compare(rank, bestRank) < 0 {
			best = n.GetId()
			bestRank = rank
		}
	}
	return best
}

// rank returns the drawbacks of a node as the home of q, the gravest first. ofStack has the stack's requests
// without a home.
func (p *homePlan) rank(n *swarmv1.Node, q *homeRequest, ofStack []*homeRequest) []int {
	var unable, addresses, failing int
	id := n.GetId()
	for _, r := range p.replicas[q] {
		unable += oneIf(!p.cs.nodes.MayFit(r.requirements, id))
		addresses += oneIf(p.cs.machineOf(p.round.view, r.group) == id)
		failing += oneIf(p.cs.nodes.KeepsFailing(r.requirements, id, p.round.now))
	}
	distance := slices.Index(q.preferred, id)
	if distance < 0 {
		distance = len(q.preferred)
	}
	rank := slices.Concat(q.drawbacks[id], []int{
		unable,          // replicas that could never run there
		p.misfits(n, q), // no room for all of them now
		distance,        // where other data of the set is, or where the data was
		-addresses,      // replicas that clients reach at this machine
	})
	if q.stack == "" {
		return append(rank, oneIf(hasFullDisk(n)), p.stacks[id][""]+q.coming[id], len(p.stacks[id]))
	}
	return append(rank,
		-p.stacks[id][q.stack],   // other data of the stack
		failing,                  // repeated failures before the data was created
		p.misfits(n, ofStack...), // data of the stack that would need another home
		oneIf(hasFullDisk(n)),
		len(p.stacks[id])-min(1, p.stacks[id][""])+q.coming[id], // other stacks
	)
}

// misfits returns how many of some requests are left over if a node takes them in their order.
func (p *homePlan) misfits(n *swarmv1.Node, requests ...*homeRequest) (count int) {
	for _, q := range requests {
		problem, undo := p.reserve(n.GetId(), q)
		defer undo()
		count += oneIf(problem != "")
	}
	return count
}

// reserve takes room on a node for those replicas of q that fit, until undo is called. problem is empty if all fit.
func (p *homePlan) reserve(nodeID string, q *homeRequest) (problem string, undo func()) {
	n := p.round.view.Nodes.Get(nodeID)
	undo = func() {}
	if !slices.Contains(q.candidates, n) {
		problem = "no node can take " + words.List(q.names) + " together with the other data of its services"
	}
	for _, r := range p.replicas[q] {
		at, fits := p.cs.nodes.PlaceOn(r.requirements, nodeID)
		if earlier := undo; fits {
			undo = func() { p.cs.nodes.Undo(r.requirements, at); earlier() }
		} else if problem == "" {
			format := "no node can run all services that need %s; the best one, %s, cannot run %s (%s)"
			if len(q.candidates) == 1 && p.round.view.Nodes.Len() > 1 {
				format = "%s can only go to %s, which cannot run %s (%s)"
			}
			problem = fmt.Sprintf(format, words.List(q.names), localvolume.NodeOf(n), r.first().GetServiceAnnotations().GetName(),
				p.cs.nodes.ExplainOn(r.requirements, nodeID).Reason())
		}
	}
	return problem, undo
}

// reserveAroundHomes is like reserve, but leaves the room that replicas of other services will need at their homes.
func (cs *clusterState) reserveAroundHomes(r *round, g *group, count int, among []string) []nodeset.Placement {
	for _, other := range cs.homePlanOf(r).unstarted {
		t := other.first()
		if t.GetServiceId() == g.key.service || r.placed[slotKey{t.GetServiceId(), t.GetSlot()}] {
			continue
		}
		if at, fits := cs.nodes.PlaceOn(other.requirements, other.request.home); fits {
			defer cs.nodes.Undo(other.requirements, at)
		}
	}
	return cs.nodes.Place(g.requirements, count, r.now, among...)
}

// isAwayFromHome reports whether the volumes that the image of t may declare could belong on another node than nodeID.
// That includes a stack without a home: its tasks start side by side, and each would make its own node the home.
func (cs *clusterState) isAwayFromHome(r *round, t *swarmv1.Task, nodeID string) bool {
	if t.GetSlot() != 1 || !localvolume.TaskKeepsAnonymous(t) || r.view.Nodes.Len() == 1 {
		return false
	}
	stack := localvolume.HomeStack(r.view.Services.Get(t.GetServiceId()), localvolume.Mount{NeedsHome: true, PerSlot: true})
	return stack != "" && !slices.Contains(cs.homePlanOf(r).recorded[stack], nodeID)
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
