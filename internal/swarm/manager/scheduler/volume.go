package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/advice"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// This file places tasks with local volumes. Each of them is a group of its own, because each may have its
// data on another node.

// placeWithVolumes places the only task of g where its volumes allow. Otherwise it leaves the task to
// planVolumeMoves, or records why the task waits.
func (cs *clusterState) placeWithVolumes(r *round, g *group) {
	if g.site == nil {
		g.site = new(tasksite.SiteOf(r.view, cs.volumeSettings, g.first()))
	}
	// While the data moves, each round holds the task's place on the target. Otherwise another task could take that
	// place, and the data would arrive where its replica cannot run.
	if record := g.site.Record; record != nil && record.Move != nil && g.key.node == "" {
		for _, place := range cs.reserveAmong(r, g, 1, []string{record.Move.To.ID}) {
			r.ongoingMoves = append(r.ongoingMoves, volumeMove{record.Name, g, place})
		}
	}
	retryDue := !g.moveRetryAt.IsZero() && !r.now.Before(g.moveRetryAt)
	if g.noNodeFits && len(r.changed) == 0 && !retryDue {
		r.recheckAt(g.moveRetryAt)
		return
	}
	defer cs.nodes.Undo(g.requirements, cs.reserveForFirstReplica(r, g)...)
	places := cs.reserveAtSite(r, g)
	g.noNodeFits, g.moveRetryAt = len(places) == 0, time.Time{}
	if len(places) > 0 {
		r.assign(g, places)
		r.placed[slotKey{g.key.service, g.first().GetSlot()}] = true
		return
	}
	g.networkError = nil
	if g.key.node == "" && cs.volumeSettings.MoveLimit > 0 && tasksite.Follows(r.view, g.site, g.first()) {
		r.stranded = append(r.stranded, g)
	} else {
		r.report(g, cs.explainSite(r.view, g))
	}
}

// reserveForFirstReplica keeps a further replica from taking the last place at the home, where the first one must run.
// It returns one placement or none.
func (cs *clusterState) reserveForFirstReplica(r *round, g *group) []nodeset.Placement {
	home := g.site.VacantHome
	staysThere := g.key.successor != "" && g.site.Node == home
	placesFirst := func(u statusUpdate) bool {
		return u.assigns() && u.task.GetSlot() == 1 && u.group.key.service == g.key.service
	}
	if home == "" || staysThere || slices.ContainsFunc(r.updates, placesFirst) {
		return nil
	}
	return cs.reserveAmong(r, g, 1, []string{home})
}

// reserveAtSite reserves a node for the task of g. It returns one placement or none.
func (cs *clusterState) reserveAtSite(r *round, g *group) []nodeset.Placement {
	site := g.site
	switch machine := cs.machineOf(r.view, g); {
	case machine != "":
		return cs.reserveAmong(r, g, 1, []string{machine})
	case site.Unknown, site.Wait.Text != "", g.key.node != "" && !site.Allows(g.key.node):
		return nil
	case g.key.node != "":
		return cs.reserve(r, g, 1)
	case site.Allows(site.Node) && cs.nodes.Fits(g.requirements, site.Node):
		at, _ := cs.nodes.PlaceOn(g.requirements, site.Node)
		return []nodeset.Placement{at}
	case site.Required, site.Allows(site.Node) && cs.waitsForRoom(g):
		return nil
	}
	if site.NewData != "" {
		if places := cs.reserveForNewData(r, g); len(places) > 0 {
			return places
		}
	}
	if len(site.Restrictions) > 0 {
		return cs.reserveAllowed(r, g, site.Restrictions[0].Candidates, site.Allows)
	}
	return cs.reserve(r, g, 1)
}

// reserveAllowed reserves the best of some nodes that is allowed. It returns one placement or none.
func (cs *clusterState) reserveAllowed(
	r *round, g *group, nodes []string, allows func(string) bool,
) []nodeset.Placement {
	return cs.reserveAmong(r, g, 1, slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return !allows(id) }))
}

// waitsForRoom reports whether a task that could start without its data waits nevertheless, because the
// node with the data lacks only free resources or ports.
func (cs *clusterState) waitsForRoom(g *group) bool {
	return g.site.WaitsForRoom && cs.nodes.MayFit(g.requirements, g.site.Node)
}

// explainSite returns why the task of g has no node, or no wait while the volume controller has yet to decide.
func (cs *clusterState) explainSite(view *store.View, g *group) extension.Wait {
	site := g.site
	switch machine := cs.machineOf(view, g); {
	case machine != "":
		return cs.explainOnlyNode(g, view.Nodes.Get(machine), "where clients reach this replica; "+
			"to start it at another address, add the constraint node.hostname!=%s")
	case site.Unknown, site.Wait.Text != "":
		return site.Wait
	case site.Required:
		return cs.explainVolumeNode(view, g, "")
	case len(site.Restrictions) > 0 && cs.fitsAnywhere(view, g):
		byCandidates := func(a, b *localvolume.Record) int { return len(a.Candidates) - len(b.Candidates) }
		return restrictionReason(slices.MinFunc(site.Restrictions, byCandidates), "every suitable node", "NODE")
	case cs.waitsForRoom(g):
		return cs.explainOnlyNode(g, view.Nodes.Get(site.Node), "which has the data of this replica's local volume; "+
			"make room there, or add the constraint node.hostname!=%s to start it elsewhere without the data")
	}
	return waitOf(g, cs.explain(g))
}

func (cs *clusterState) fitsAnywhere(view *store.View, g *group) bool {
	for n := range view.Nodes.All() {
		if cs.nodes.Fits(g.requirements, n.GetId()) {
			return true
		}
	}
	return false
}

// restrictionReason returns the error of a task that can run only where it would get a wrong copy of a volume. where
// describes those nodes, and node stands for one of them in commands.
func restrictionReason(r *localvolume.Record, where, node string) extension.Wait {
	format := "%s, which %s lacks; create it there, or choose a copy: skep volume use %[1]s NODE"
	switch isDirectory := localvolume.IsDirectory(r.Name); {
	case r.State == localvolume.Placed:
		where = r.Copies[0].Node.String()
		format = "%s, whose copy on %s " + volumestatus.LostWrites + ", so no task starts there; " +
			"skep doctor says how to save and remove that copy"
		return extension.VolumeWait(r.Name, "", fmt.Sprintf(format, r.Name, where))
	case r.PerNode && isDirectory:
		format = "%s, a path of the machine that %s lacks; provide it on %s"
	case r.State == localvolume.Shared && isDirectory:
		format = "%s, a file or network file system that %s lacks; mount it there, or choose a local directory: " +
			"skep volume use %[1]s %[3]s"
	case r.State == localvolume.Shared:
		format = "%[1]s, a network volume that %s lacks; create it there, or give its driver and options in the " +
			"service's mount"
	case r.State == localvolume.GivenUp && isDirectory:
		format = "%s, which was given up, and %s lacks an empty directory of that name; create one, or choose a copy: " +
			"skep volume use %[1]s %[3]s"
	case r.State == localvolume.GivenUp:
		format = "%s, which was given up, and %s has an older copy; use one: skep volume use %[1]s %[3]s, " +
			"or delete one with all its data: docker volume rm %[3]s/%[1]s"
	}
	return extension.VolumeWait(r.Name, "", fmt.Sprintf(format, r.Name, where, node))
}

// explainVolumeNode is explainSite for a task that cannot run on the only node with its data. obstacle, unless
// empty, is why planVolumeMoves has not moved the data.
func (cs *clusterState) explainVolumeNode(view *store.View, g *group, obstacle string) extension.Wait {
	t, site, n := g.tasks[0], g.site, view.Nodes.Get(g.site.Node)
	record, home := site.Record, site.Record.Node
	service := t.GetServiceAnnotations().GetName()
	separate := record.SeparateCopy(service)
	if separate != nil {
		home = separate.Node
	}
	var problem, repair string
	switch availability := n.GetSpec().GetAvailability(); {
	case separate == nil && records.Namesake(view, home) != nil:
		problem = "is down, and a new node has its hostname"
	case separate != nil && tasks.NodeDown(n):
		problem, repair = "is down", "bring the node back"
	case n == nil:
		problem = "was removed from the swarm"
	case tasks.NodeDown(n):
		problem = "is down"
	case n.GetStatus().GetState() != swarmv1.NodeStatus_READY:
		problem, repair = "is not connected", "bring the node back"
	case extension.ShutdownOf(n) != extension.NoShutdown:
		problem, repair = "is shutting down", "the task starts when the node is back"
	case extension.IsTooOld(n):
		problem, repair = "has a skep older than "+compat.Previous, compat.Remedy
	case site.Apart != nil:
		problem = fmt.Sprintf("lacks the volume %s: that is on %s", site.Apart.Name, site.Apart.Node)
	case availability == swarmv1.NodeSpec_DRAIN:
		problem, repair = "is drained", "make the node active again"
	case !records.MeetsConstraints(t.GetSpec(), n):
		problem, repair = "does not meet the constraints", "change them"
	case availability == swarmv1.NodeSpec_PAUSE:
		problem, repair = "is paused", "make the node active again"
	case site.Excludes(site.Node) != nil:
		return restrictionReason(site.Excludes(site.Node), "the home of the volume "+record.Name, home.String())
	case g.requirements.MissingPlugin(n) != "":
		problem, repair = "lacks the "+g.requirements.MissingPlugin(n), "install it there"
	default:
		why := cs.nodes.ExplainOn(g.requirements, n.GetId()).Reason()
		problem, repair = "cannot run the task ("+why+")", "make room there"
	}
	ways := waysOut(view, g)
	if repair != "" {
		ways = slices.Insert(ways, 0, volumestatus.Way{Kind: volumestatus.Repair, Text: repair})
	}
	remedy := cmp.Or(ways.String(), "no node can take both now, and skep volume move says why")
	if obstacle != "" {
		problem += "; it was not moved: " + obstacle
	}
	notes := extension.NotesOf(t)
	if notes.DrainedNode != "" && tasks.Running(view.Tasks.Get(cmp.Or(notes.Succeeds, notes.Replaces))) {
		problem += "; its earlier task runs on"
	}
	text := fmt.Sprintf("%s on %s, which %s; %s", record.Name, home, problem, remedy)
	return extension.VolumeWait(record.Name, site.Node, text)
}

// waysOut returns the ways out for the task of g, which cannot run on the only node with its data.
func waysOut(view *store.View, g *group) volumestatus.Ways {
	t, site, home := g.tasks[0], g.site, view.Nodes.Get(g.site.Node)
	service := t.GetServiceAnnotations().GetName()
	isReady := home.GetStatus().GetState() == swarmv1.NodeStatus_READY
	// No command of skep volume takes a separate copy elsewhere, or the data of a node that cannot copy.
	isStuck := isReady && site.Apart == nil && !extension.CapabilitiesOf(home.GetDescription()).MovesVolumes
	if isStuck || site.Record.SeparateCopy(service) != nil {
		command := "docker service update --label-add " + tasksite.LeaveLabel + " " + service
		return volumestatus.Ways{{Kind: volumestatus.GiveUp, Text: "start elsewhere, and lose all of this data", Command: command}}
	}
	var volumes []*localvolume.Record
	for _, name := range site.Volumes {
		volumes = append(volumes, cmp.Or(records.Get(view, name), site.Record))
	}
	if site.Apart != nil && isReady {
		volumes = append(volumes, site.Apart)
	}
	return advice.WaysOut(view, func(n *swarmv1.Node) bool {
		return isReady && records.MeetsConstraints(t.GetSpec(), n) && g.requirements.MissingPlugin(n) == ""
	}, volumes...)
}
