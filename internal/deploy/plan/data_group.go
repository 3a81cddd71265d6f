package plan

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/mod/semver"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// group is data that must be on one node, and the services that mount it.
type group struct {
	pieces []*piece
	users  []*draft
}

// groupsOf joins the pieces that one service mounts, and directories that contain each other.
func groupsOf(pieces []*piece) (groups []*group) {
	grouped := map[*piece]bool{}
	for _, first := range pieces {
		if grouped[first] || first.isPerReplica {
			continue
		}
		g := &group{pieces: []*piece{first}}
		for i := 0; i < len(g.pieces); i++ {
			d := g.pieces[i]
			grouped[d], g.users = true, appendNew(g.users, d.users...)
			for _, other := range pieces {
				hasSameUser := slices.ContainsFunc(other.users, func(service *draft) bool { return slices.Contains(d.users, service) })
				if (hasSameUser && !other.isPerReplica) || overlap(d.Name, other.Name) {
					g.pieces = appendNew(g.pieces, other)
				}
			}
		}
		groups = append(groups, g)
	}
	return groups
}

func (d *piece) isPath() bool { return localvolume.IsDirectory(d.Name) }

func (d *piece) isNewUpload() bool { return d.Upload != nil && d.Upload.IsNew }

func (d *piece) hasNewUser() bool {
	return d.Target == "" && slices.ContainsFunc(d.users, func(service *draft) bool { return !service.had(d.Name) })
}

// settle finds the node of a group, and plans its new data there. It leaves a group of new named volumes to the scheduler.
func (p *planner) settle(g *group) {
	suitable := p.suitableNodes(g.users...)
	node := p.homeOf(g, hostnamesOf(suitable))
	hasPath, hasUpload := slices.ContainsFunc(g.pieces, (*piece).isPath), slices.ContainsFunc(g.pieces, (*piece).isNewUpload)
	usable := slices.DeleteFunc(suitable, func(n swarm.Node) bool {
		isActive := n.Status.State == swarm.NodeStateReady && n.Spec.Availability == swarm.NodeAvailabilityActive
		return !isActive || (node != "" && n.Description.Hostname != node)
	})
	var chosen swarm.Node
	switch {
	case !hasPath && !hasUpload:
	case len(usable) > 0:
		chosen = slices.MinFunc(usable, func(a, b swarm.Node) int { return slices.Compare(p.rank(g, a), p.rank(g, b)) })
		node = chosen.Description.Hostname
	case hasUpload || slices.ContainsFunc(g.pieces, (*piece).hasNewUser):
		p.refuse("%s: the data must be on %s, which must be ready and active, and meet the constraints of these services",
			words.List(g.names()), cmp.Or(node, "one node"))
		return
	}
	for _, d := range g.pieces {
		p.homes[node]++
		switch {
		case node == "":
		case d.isPath():
			p.settlePath(d, cmp.Or(d.home, node))
			g.pin(d, cmp.Or(d.home, node))
		case d.isNewUpload():
			d.Planned, d.ChosenID = node, chosen.ID
			p.checkUpload(d, chosen)
		case len(d.Nodes) == 0:
			d.Planned = node
		}
	}
	p.link(g, node)
}

// homeOf returns the hostname of the node that has data of a group, or "". It refuses data on two nodes, except
// where services of an earlier release may run with it.
func (p *planner) homeOf(g *group, eligible []string) string {
	var first *piece
	for _, d := range slices.Backward(g.pieces) {
		switch {
		case d.home != "" || !d.isPath():
		case d.projectNode != "":
			d.home = d.projectNode
		default:
			p.locate(d, eligible)
		}
		// Directories do not move, and one that a user has taken to another node shows where the rest belongs.
		if d.home != "" && (first == nil || (d.isPath() && (!first.isPath() || len(g.pinnedTo(first.home)) > 0))) {
			first = d
		}
	}
	if first == nil {
		return ""
	}
	report := p.warn
	if slices.ContainsFunc(g.pieces, func(d *piece) bool { return d.hasNewUser() || d.projectNode != "" }) {
		report = p.refuse
	}
	for _, d := range g.pieces {
		remedy := "run skep volume move"
		if d.isPath() {
			remedy = "copy it, and run skep volume use"
		} else if pinned := g.pinnedTo(d.home); len(pinned) > 0 {
			remedy = "run docker service update -d --constraint-rm node.hostname==" + d.home + " for " + words.List(pinned) +
				", and then skep volume move"
		}
		if d.home != "" && d.home != first.home {
			report("%s is on %s, but is needed together with %s on %s; %s %[1]s %[4]s", d.Name, d.home, first.Name, first.home, remedy)
		}
	}
	return first.home
}

// pinnedTo returns the services of the group that are constrained to a node so far.
func (g *group) pinnedTo(node string) (names []string) {
	for _, service := range g.users {
		if service.hadConstraint("node.hostname==" + node) {
			names = append(names, service.Spec.Name)
		}
	}
	return names
}

// rank sorts the nodes for new data, the best first: those that can take it, those on which a user has prepared its
// directories or its services run, and those with little data.
func (p *planner) rank(g *group, n swarm.Node) []int {
	var unable, prepared int
	name := n.Description.Hostname
	for _, d := range g.pieces {
		hasOlderCopy := d.State == localvolume.GivenUp && slices.Contains(d.Nodes, name)
		if hasOlderCopy || (d.isNewUpload() && d.lacks(n) != "") {
			unable++
		}
		if slices.Contains(p.nodesWhere(d.Name, exists), name) {
			prepared++
		}
	}
	homes := p.homes[name]
	for _, v := range p.have.Volumes {
		if v.State == localvolume.Placed && slices.Contains(v.Nodes, name) {
			homes++
			prepared += len(intersect(v.Services, g.names())) // an anonymous volume
		}
	}
	return []int{unable, -prepared, homes}
}

// lacks returns what a node would need for the volume of a path, or "".
func (d *piece) lacks(n swarm.Node) string {
	isPart := func(m mount.Mount) bool { return m.Source == d.Name && m.VolumeOptions.Subpath != "" }
	mountsPart := func(service *draft) bool {
		return slices.ContainsFunc(service.Spec.TaskTemplate.ContainerSpec.Mounts, isPart)
	}
	isBefore := func(has, needed string) bool { return semver.Compare(semver.MajorMinor("v"+has), needed) < 0 }
	switch engine := n.Description.Engine; {
	case isBefore(engine.Labels[skeplabel.Version], "v0.3"):
		return "skep 0.3.0"
	case slices.ContainsFunc(d.users, mountsPart) && isBefore(engine.EngineVersion, "v26.0"):
		return "Docker Engine 26 for the mount of a single file; mount its directory instead"
	}
	return ""
}

func (p *planner) checkUpload(d *piece, n swarm.Node) {
	if lacks := d.lacks(n); lacks != "" {
		p.refuse("%s cannot become a volume on %s, which would need %s", d.Path, d.Planned, lacks)
	}
	if nodes := p.nodesWhere(d.Upload.Source, hasFiles); len(nodes) > 0 && d.Upload.Supplied == "" {
		p.warn("%s does not get the files that %s has on %s; to use those, deploy from there",
			d.Path, d.Upload.Source, words.List(nodes))
	}
}

// pin constrains the users of a path to its node where the managers' records would not keep them there: they know
// neither the node of a project, nor directories that contain each other. It moves no service of an earlier release.
func (g *group) pin(d *piece, node string) {
	isNested := slices.ContainsFunc(g.pieces, func(other *piece) bool { return other != d && overlap(d.Name, other.Name) })
	hasStandby := slices.ContainsFunc(d.users, func(service *draft) bool { return service.Spec.Labels[skeplabel.Standby] != "" })
	if hasStandby && d.isWritten && !isNested {
		return // its record keeps them there until a failover
	}
	for _, service := range d.users {
		wasPinned := service.old != nil && service.old.Spec.Labels[pinnedLabel] != ""
		if d.projectNode != "" || (isNested && (wasPinned || !service.had(d.Name))) {
			service.Spec.Labels[pinnedLabel] = "true"
			service.constrain("node.hostname==" + node)
		}
	}
}

// pinnedLabel marks a service that has a constraint from pin.
const pinnedLabel = "skep-deploy.pinned"

// link prepares skeplabel.LinkedLabel for the services of a group. A database may get its node long before the backup
// service that depends on it exists.
func (p *planner) link(g *group, node string) {
	var linked skeplabel.Linked
	for _, d := range g.pieces {
		linked.Volumes = append(linked.Volumes, d.Name)
		if d.Planned != "" {
			linked.Constraints = []string{"node.hostname==" + node}
		}
	}
	if len(g.users) < 2 && linked.Constraints == nil {
		return
	}
	for _, service := range g.users {
		linked.Constraints = appendNew(linked.Constraints, constraint.Expressions(p.storedService(service.Spec).GetSpec().GetTask())...)
	}
	text, _ := json.Marshal(linked) // it has only strings
	for _, name := range g.names() {
		p.linked[name] = string(text)
	}
}

func (g *group) names() (names []string) {
	for _, service := range g.users {
		names = append(names, service.Spec.Name)
	}
	return names
}

// suitableNodes returns the nodes that meet the constraints and platforms of all users.
func (p *planner) suitableNodes(users ...*draft) []swarm.Node {
	nodes := slices.Clone(p.have.NodeList)
	for _, service := range users {
		task := p.storedService(service.Spec).GetSpec().GetTask()
		constraints, _ := constraint.OfTask(task) // planService reports the error
		nodes = slices.DeleteFunc(nodes, func(n swarm.Node) bool {
			stored := storedNode(n)
			return !constraints.Match(stored) || !constraint.RunsOn(task.GetPlacement().GetPlatforms(), stored.Description.Platform)
		})
	}
	return nodes
}

// storedNode returns the parts of a node that constraints can ask for.
func storedNode(n swarm.Node) *swarmv1.Node {
	spec, _ := convert.StoredNodeSpec(n.Spec, nil) // the swarm has sent it
	d := n.Description
	return &swarmv1.Node{
		Id: n.ID, Spec: spec, Role: spec.GetDesiredRole(), Status: &swarmv1.NodeStatus{Addr: n.Status.Addr},
		Description: &swarmv1.NodeDescription{
			Hostname: d.Hostname, Engine: &swarmv1.EngineDescription{Labels: d.Engine.Labels},
			Platform: &swarmv1.Platform{Os: d.Platform.OS, Architecture: d.Platform.Architecture},
		},
	}
}

func hostnamesOf(nodes []swarm.Node) (hostnames []string) {
	for _, n := range nodes {
		hostnames = appendNew(hostnames, n.Description.Hostname)
	}
	slices.Sort(hostnames)
	return hostnames
}
