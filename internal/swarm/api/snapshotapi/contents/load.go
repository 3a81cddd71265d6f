package contents

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/catalog"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Load is the way of one home's saved data to a node.
type Load struct {
	*catalog.Home
	// Names are the volumes and paths that get the data, and SavedNames what they were called. They differ in a
	// rehearsal, and so do Stack and SavedStack.
	Names, SavedNames []string
	Stack, SavedStack string
	Node              localvolume.Node
}

// addLoad completes a load, and chooses its node unless one is given.
func (p *Plan) addLoad(l *Load, node *swarmv1.Node) {
	var constraints, homes []string
	for _, saved := range l.Volumes {
		name := p.rehearsal.rename(saved)
		if other := p.loadOf(name); other != nil { // two stacks that write to the same data have both saved it
			p.say("%s comes from the snapshot of %s", name, other.Stack)
			node = p.view.Nodes.Get(other.Node.ID)
			continue
		}
		r := cmp.Or(volumes.Get(p.view, name), &localvolume.Record{Name: name})
		l.Names, l.SavedNames, homes = append(l.Names, name), append(l.SavedNames, saved), append(homes, r.Node.ID)
		constraints = append(constraints, p.constraintsOn(name)...)
		p.checkIdle(r)
	}
	if len(l.Names) == 0 {
		return
	}
	slices.Sort(constraints)
	if l.Node = localvolume.NodeOf(p.chooseNode(l, node, constraints, homes)); l.Node.ID == "" {
		needs := append([]string{"is up", "is active", "has skep 0.4.0 or later"}, slices.Compact(constraints)...)
		p.refuse("%s can only go to a node that meets all of these: %s; see docker node ls, and docker node update "+
			"--label-add", words.List(l.Names), strings.Join(needs, ", "))
	}
	for _, name := range l.Names { // a directory without a home has no record that names its users
		p.checkUsers(l.Node.ID, name)
	}
	p.Loads = append(p.Loads, l)
	p.say("put %s on %s (%s); any data of that name stays as an older copy", words.List(l.Names), l.Node, units.BytesSize(float64(l.Size)))
}

// loadOf returns the load that has a volume or a path, or nil.
func (p *Plan) loadOf(name string) *Load {
	for _, l := range p.Loads {
		if slices.Contains(l.Names, localvolume.Outermost(l.Names, name)) {
			return l
		}
	}
	return nil
}

// constraintsOn returns the constraints of the restored services that follow some data. It refuses data that none of them
// would find, because a template in its name has another value now.
func (p *Plan) constraintsOn(name string) (all []string) {
	isFound := false
	for _, s := range p.Services {
		if slices.ContainsFunc(p.mounts[s], func(m localvolume.Mount) bool { return m.Name == name && m.Bound }) {
			all, isFound = append(all, constraint.Expressions(s.GetSpec().GetTask())...), true
		}
	}
	if !isFound {
		p.refuse("no restored service would mount %s, because of a template in its name; use restic dump and skep volume import", name)
	}
	return all
}

// checkIdle refuses data that would still be in use after the stacks have stopped.
func (p *Plan) checkIdle(r *localvolume.Record) {
	if r.Move != nil {
		p.refuse("%s is being moved; wait, or run skep volume move --cancel %[1]s", r.Name)
	}
	if p.rehearsal != nil && r.Stack != "" && r.Stack != p.rehearsal.to {
		p.refuse("%s belongs to the stack %s; choose another name", r.Name, r.Stack)
	}
	p.checkUsers(r.Node.ID, r.Name)
}

// checkUsers refuses data on a node if a service outside of the restored stacks uses it, or a part of it.
func (p *Plan) checkUsers(nodeID, name string) {
	for t := range p.view.Tasks.ByNode(nodeID) {
		user := p.view.Services.Get(t.GetServiceId())
		if user == nil || !tasks.Wanted(t) || !tasks.Occupies(t) || slices.Contains(p.Present, user) {
			continue
		}
		for _, m := range localvolume.MountsOf(user, t) {
			if m.Name == name || localvolume.IsInside(m.Name, name) {
				p.refuse("%s uses %s too, and is not restored; stop it first", nameOf(user), m.Name)
			}
		}
	}
}

// noteHomelessData names the directories that a service writes to and may lose sight of, because they have no home.
func (p *Plan) noteHomelessData(s *swarmv1.Service) {
	hasPolicy := labelsOf(s)[skeplabel.Compose] == "true" || skeplabel.VolumePolicyOf(s.GetSpec().GetAnnotations()) != ""
	if hasPolicy || p.rehearsal != nil || tasks.IsGlobal(s) {
		return
	}
	hasLoad := slices.ContainsFunc(p.mounts[s], func(m localvolume.Mount) bool { return m.Bound && p.loadOf(m.Name) != nil })
	for _, m := range p.mounts[s] {
		switch {
		case !m.Writes, !localvolume.IsDirectory(m.Name), localvolume.IsOfSystem(m.Name):
		case p.loadOf(m.Name) != nil:
			p.say("Warning: after the next docker stack deploy, %s may start on a node without %s; add %s=wait to its deploy.labels",
				nameOf(s), m.Name, skeplabel.VolumePolicy)
		case !hasLoad && !m.NeedsHome && p.view.Services.ByName(nameOf(s)) != nil:
			p.say("Warning: %s may start on another node, without the present files in %s; to prevent that, first run "+
				"docker service update --label-add %s=wait %[1]s", nameOf(s), m.Name, skeplabel.VolumePolicy)
		}
	}
}

// checkUnsavedData looks at the data of a service that no load replaces. That data stays at its home, and the service
// cannot start if that home is down, or if the restored data goes to another node.
func (p *Plan) checkUnsavedData(s *swarmv1.Service) {
	var restored *Load
	mounts := slices.DeleteFunc(slices.Clone(p.mounts[s]), func(m localvolume.Mount) bool { return !m.NeedsHome || m.PerSlot })
	for _, m := range mounts {
		restored = cmp.Or(restored, p.loadOf(m.Name))
	}
	for _, m := range mounts {
		r := volumes.Get(p.view, m.Name)
		hasHome := r != nil && r.State == localvolume.Placed && !r.PerNode && r.SeparateCopy(nameOf(s)) == nil
		if !hasHome || p.loadOf(m.Name) != nil {
			continue
		}
		if tasks.NodeDown(p.view.Nodes.Get(r.Node.ID)) {
			p.say("service %s will wait for %s on %s, which is down; to start without that data, run skep volume give-up %[2]s",
				nameOf(s), m.Name, r.Node)
		} else if restored != nil && restored.Node.ID != r.Node.ID {
			p.refuse("%s also needs %s, which is not in the snapshot and stays on %s; restore with --node %[3]s, or move it "+
				"first with skep volume move %[2]s %[4]s", nameOf(s), m.Name, r.Node, restored.Node)
		}
	}
}

// chooseNode returns a node that can take a load, or nil. It prefers a present home of the data, then the machine that it
// was saved on, and then the node with the least data.
func (p *Plan) chooseNode(l *Load, wanted *swarmv1.Node, constraints, homes []string) (best *swarmv1.Node) {
	cost := map[string]int{}
	for r := range volumes.All(p.view) {
		cost[r.Node.ID]++
	}
	for _, other := range p.Loads {
		cost[other.Node.ID] += len(other.Names)
		if other.Stack == l.Stack {
			cost[other.Node.ID] += 1 << 20 // these were apart, as the replicas of a database are
		}
	}
	set, _ := constraint.Parse(constraints) // invalid ones match no node
	for n := range p.view.Nodes.All() {
		if slices.Contains(homes, n.GetId()) {
			cost[n.GetId()] = -2
		} else if p.rehearsal == nil && n.GetDescription().GetHostname() == l.Hostname {
			cost[n.GetId()] = -1
		}
		can := extension.CapabilitiesOf(n.GetDescription())
		isActive := !tasks.NodeDown(n) && tasks.Availability(n) == swarmv1.NodeSpec_ACTIVE
		suits := isActive && can.MovesVolumes && can.StackData && set.Match(n) && cmp.Or(wanted, n) == n
		if suits && (best == nil || cost[n.GetId()] < cost[best.GetId()]) {
			best = n
		}
	}
	return best
}
