package scheduler

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file chooses the homes of new data. It divides all data into bundles, which must not be parted, and gives each
// bundle the node that ranks best for it (see rank). The replicas of a bundle take their room on that node before the
// next bundle is ranked, even if they have no task yet.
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
	// stacks counts the present and planned bundles, by node ID and stack.
	stacks map[string]map[string]int
	// recorded has the IDs of the present homes, by stack. A planned home may yet change, as with a new leader.
	recorded map[string][]string
	// replicas has the replicas of each bundle that do not run at its home in their present version.
	replicas map[*datagroup.Bundle][]replica
	// unstarted has those of the replicas that have no room on any node yet.
	unstarted []replica
}

// replica is a slot that must run at the home of a bundle. Its group has one made-up task.
type replica struct {
	*group
	bundle *datagroup.Bundle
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
	plan := p.cs.planHomes(p.round, datagroup.Bundles(p.round.view, planned, fixed, allows))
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

// homePlanOf returns the plan of a round, which it makes on first use.
func (cs *clusterState) homePlanOf(r *round) *homePlan {
	if r.homePlan == nil {
		r.homePlan = cs.planHomes(r, datagroup.Bundles(r.view, nil, nil, nil))
	}
	return r.homePlan
}

// planHomes gives each bundle a home. It leaves the reservations on the nodes as they were.
func (cs *clusterState) planHomes(r *round, bundles []*datagroup.Bundle) *homePlan {
	p := &homePlan{
		cs: cs, round: r, homes: map[string]string{}, problems: map[string]string{}, recorded: map[string][]string{},
		stacks: map[string]map[string]int{}, replicas: map[*datagroup.Bundle][]replica{},
	}
	for _, b := range bundles {
		for _, t := range p.addReplicas(b) {
			allocation := cs.allocationOf(t)
			cs.nodes.Release(t.GetNodeId(), allocation)
			defer cs.nodes.Allocate(t.GetNodeId(), allocation)
		}
	}
	// Bundles with few choices come first, so that the others do not take their room. Those with a home have none.
	choices := map[*datagroup.Bundle]int{}
	for _, b := range bundles {
		for _, n := range b.Candidates {
			choices[b] += oneIf(b.Home == "" && p.misfits(n, b) == 0)
		}
	}
	slices.SortStableFunc(bundles, func(a, b *datagroup.Bundle) int { return choices[a] - choices[b] })
	for i, b := range bundles {
		p.recorded[b.Stack] = append(p.recorded[b.Stack], b.Home)
		if b.Home == "" {
			b.Home = p.bestNode(b, bundles[i:])
		}
		problem, undo := p.reserve(b.Home, b)
		defer undo()
		for _, name := range b.New {
			p.homes[name] = b.Home
			p.problems[name] = problem
		}
		if p.stacks[b.Home] == nil {
			p.stacks[b.Home] = map[string]int{}
		}
		p.stacks[b.Home][b.Stack]++
	}
	return p
}

// addReplicas finds the replicas that need room at the home of b. It returns the tasks that they will replace.
func (p *homePlan) addReplicas(b *datagroup.Bundle) (replaced []*swarmv1.Task) {
	view := p.round.view
	for s, slot := range b.Slots {
		placed := slices.DeleteFunc(slices.Collect(view.Tasks.BySlot(s.GetId(), slot)),
			func(t *swarmv1.Task) bool { return !tasks.Occupies(t) })
		stays := func(t *swarmv1.Task) bool { return t.GetNodeId() == b.Home && tasks.UpToDate(s, t) }
		if slices.ContainsFunc(placed, stays) || p.round.placed[slotKey{s.GetId(), slot}] {
			continue
		}
		t := tasks.New(view.Cluster(), s, slot, "", p.round.now)
		next := replica{&group{tasks: []*swarmv1.Task{t}}, b}
		next.requirements = nodeset.NewGroup(t, tasks.NetworkDrivers(t, s, view.Networks.Find), p.cs.strategy)
		next.site = &tasksite.Site{}
		p.replicas[b] = append(p.replicas[b], next)
		replaced = append(replaced, placed...)
		if len(placed) == 0 && competes(t) {
			p.unstarted = append(p.unstarted, next)
		}
	}
	return replaced
}

// bestNode returns the ID of the best candidate of b, or "". open has b and the bundles that get their homes after it.
func (p *homePlan) bestNode(b *datagroup.Bundle, open []*datagroup.Bundle) (best string) {
	ofStack := slices.DeleteFunc(slices.Clone(open), func(other *datagroup.Bundle) bool { return other.Stack != b.Stack })
	var bestRank []int
	for _, n := range b.Candidates {
		if rank := p.rank(n, b, ofStack); best == "" || slices.Compare(rank, bestRank) < 0 {
			best = n.GetId()
			bestRank = rank
		}
	}
	return best
}

// rank returns the drawbacks of a node as the home of b, the gravest first. ofStack has the stack's bundles
// without a home.
func (p *homePlan) rank(n *swarmv1.Node, b *datagroup.Bundle, ofStack []*datagroup.Bundle) []int {
	var unable, addresses, failing int
	id := n.GetId()
	for _, r := range p.replicas[b] {
		unable += oneIf(!p.cs.nodes.MayFit(r.requirements, id))
		addresses += oneIf(p.cs.machineOf(p.round.view, r.group) == id)
		failing += oneIf(p.cs.nodes.KeepsFailing(r.requirements, id, p.round.now))
	}
	distance := slices.Index(b.Preferred, id)
	if distance < 0 {
		distance = len(b.Preferred)
	}
	if b.Stack == "" {
		return []int{unable, p.misfits(n, b), distance, -addresses, oneIf(hasFullDisk(n)), p.stacks[id][""] + b.Coming[id], len(p.stacks[id])}
	}
	return []int{
		unable,                   // replicas that could never run there
		p.misfits(n, b),          // no room for all of them now
		distance,                 // where the data of an import or a restore is, or was
		-addresses,               // replicas that clients reach at this machine
		-p.stacks[id][b.Stack],   // other data of the stack
		failing,                  // repeated failures before the data was created
		p.misfits(n, ofStack...), // data of the stack that would need another home
		oneIf(hasFullDisk(n)),
		len(p.stacks[id]) - min(1, p.stacks[id][""]) + b.Coming[id], // other stacks
	}
}

// misfits returns how many of some bundles are left over if a node takes them in their order.
func (p *homePlan) misfits(n *swarmv1.Node, bundles ...*datagroup.Bundle) (count int) {
	for _, b := range bundles {
		problem, undo := p.reserve(n.GetId(), b)
		defer undo()
		count += oneIf(problem != "")
	}
	return count
}

// reserve takes room on a node for those replicas of b that fit, until undo is called. problem is empty if all fit.
func (p *homePlan) reserve(nodeID string, b *datagroup.Bundle) (problem string, undo func()) {
	n := p.round.view.Nodes.Get(nodeID)
	undo = func() {}
	if !slices.Contains(b.Candidates, n) {
		problem = "no node can take " + words.List(b.New) + " together with the other data of its services"
	}
	for _, r := range p.replicas[b] {
		at, fits := p.cs.nodes.PlaceOn(r.requirements, nodeID)
		if earlier := undo; fits {
			undo = func() { p.cs.nodes.Undo(r.requirements, at); earlier() }
		} else if problem == "" {
			format := "no node can run all services that need %s; the best one, %s, cannot run %s (%s)"
			if len(b.Candidates) == 1 && p.round.view.Nodes.Len() > 1 {
				format = "%s can only go to %s, which cannot run %s (%s)"
			}
			problem = fmt.Sprintf(format, words.List(b.New), localvolume.NodeOf(n), r.first().GetServiceAnnotations().GetName(),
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
		if at, fits := cs.nodes.PlaceOn(other.requirements, other.bundle.Home); fits {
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
