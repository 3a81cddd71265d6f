package scheduler

import (
	"fmt"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file places tasks with local volumes. Each of them is a group of its own, because each may have its
// data on another node.

// placeWithVolumes places the only task of g where its volumes allow. Otherwise it leaves the task to
// planVolumeMoves, or records why the task waits.
func (cs *clusterState) placeWithVolumes(r *round, g *group) {
	retryDue := !g.moveRetryAt.IsZero() && !r.now.Before(g.moveRetryAt)
	if g.noNodeFits && len(r.changed) == 0 && !retryDue {
		r.recheckAt(g.moveRetryAt)
		return
	}
	if g.site == nil {
		g.site = new(volumes.SiteOf(r.view, cs.volumeSettings, g.first()))
	}
	places := cs.reserveAtSite(r, g)
	g.noNodeFits, g.moveRetryAt = len(places) == 0, time.Time{}
	if len(places) > 0 {
		r.assign(g, places)
		return
	}
	g.networkError = ""
	if cs.isStranded(r.view, g) {
		r.stranded = append(r.stranded, g)
	} else {
		r.report(g, cs.explainSite(r.view, g))
	}
}

// reserveAtSite reserves a node for the task of g. It returns one placement or none.
func (cs *clusterState) reserveAtSite(r *round, g *group) []nodeset.Placement {
	site := g.site
	switch {
	case site.Unknown, site.Wait != "":
		return nil
	case g.key.node != "":
		return cs.reserve(r, g, 1)
	case site.Allows(site.Node) && cs.nodes.Fits(g.requirements, site.Node):
		at, _ := cs.nodes.PlaceOn(g.requirements, site.Node)
		return []nodeset.Placement{at}
	case site.Required, site.Allows(site.Node) && cs.waitsForRoom(g):
		return nil
	case site.Restricted:
		return cs.reserveAmong(r, g, 1, site.Candidates)
	}
	return cs.reserve(r, g, 1)
}

// waitsForRoom reports whether a task that could start without its data waits nevertheless, because the
// node with the data lacks only free resources or ports.
func (cs *clusterState) waitsForRoom(g *group) bool {
	return g.site.WaitsForRoom && cs.nodes.MayFit(g.requirements, g.site.Node)
}

// explainSite returns why the task of g has no node, or "" while the volume controller has yet to decide.
func (cs *clusterState) explainSite(view *store.View, g *group) string {
	site := g.site
	switch {
	case site.Unknown, site.Wait != "":
		return site.Wait
	case g.key.node != "": // only the refusal of that node matters
	case site.Required:
		return cs.explainVolumeNode(view, g, "")
	case site.Restricted && cs.fitsAnywhere(view, g):
		return restrictionReason(site.Restriction)
	case cs.waitsForRoom(g):
		name := localvolume.NodeOf(view.Nodes.Get(site.Node))
		return extension.NoSuitableNodeMessage(fmt.Sprintf("%s on %s, which has the data of this replica's local "+
			"volume; make room there, or add the constraint node.hostname!=%[2]s to start it elsewhere without the data",
			cs.nodes.ExplainOn(g.requirements, site.Node).Reason(), name))
	}
	return cs.explain(g).Error()
}

func (cs *clusterState) fitsAnywhere(view *store.View, g *group) bool {
	for n := range view.Nodes.All() {
		if cs.nodes.Fits(g.requirements, n.GetId()) {
			return true
		}
	}
	return false
}

// restrictionReason returns the error of a task that fits only on nodes with a wrong copy of a volume.
func restrictionReason(record *localvolume.Record) string {
	if record.State == localvolume.Shared {
		return extension.VolumeWaitMessage(fmt.Sprintf("%s, a network volume that no suitable node has; "+
			"create it there, or give its driver and options in the service's mount", record.Name))
	}
	return extension.VolumeWaitMessage(fmt.Sprintf("%s, which was given up, and every suitable node has an older "+
		"copy; use one: skep volume use %[1]s NODE, or remove one: docker volume rm NODE/%[1]s", record.Name))
}

// explainVolumeNode is explainSite for a task that cannot run on the only node with its data. obstacle, unless
// empty, is why planVolumeMoves has not moved the data.
func (cs *clusterState) explainVolumeNode(view *store.View, g *group, obstacle string) string {
	t, record, n := g.tasks[0], g.site.Record, view.Nodes.Get(g.site.Node)
	if n == nil {
		return "" // the volume controller is about to give the data up
	}
	name := localvolume.NodeOf(n)
	service := t.GetServiceAnnotations().GetName()
	separate := record.SeparateCopy(service) != nil
	move := "move the data: skep volume move " + record.Name + " NODE"
	leave := "start without the data: skep volume give-up " + strings.Join(g.site.Volumes, " ")
	movesVolumes := extension.CapabilitiesOf(n.GetDescription()).MovesVolumes
	if separate || (n.GetStatus().GetState() == swarmv1.NodeStatus_READY && !movesVolumes) {
		leave = "start without the data: docker service update --label-add " + volumes.LeaveLabel + " " + service
		move = leave
	}
	var problem, remedy string
	switch availability := n.GetSpec().GetAvailability(); {
	case !separate && volumes.HasRejoined(view, n):
		problem = "is down, and a new node has its hostname"
		remedy = fmt.Sprintf("if that has the data: skep volume use %s %s, or %s", record.Name, name, leave)
	case tasks.NodeDown(n):
		problem, remedy = "is down", "bring the node back, or "+leave
	case n.GetStatus().GetState() != swarmv1.NodeStatus_READY:
		problem, remedy = "is not connected", "bring the node back, or "+leave
	case availability == swarmv1.NodeSpec_DRAIN:
		problem, remedy = "is drained", "make the node active again, or "+move
	case !volumes.MeetsConstraints(t.GetSpec(), n):
		problem, remedy = "does not meet the constraints", "change them, or "+move
	case availability == swarmv1.NodeSpec_PAUSE:
		problem, remedy = "is paused", "make the node active again, or "+move
	case g.site.OlderCopy != "":
		other := g.site.OlderCopy
		problem = "has an older copy of the given-up volume " + other
		remedy = fmt.Sprintf("use that: skep volume use %s %s, or remove it: docker volume rm %[2]s/%[1]s, or %[3]s",
			other, name, leave)
	case !g.site.Allows(n.GetId()):
		problem, remedy = "is not known to suit the replica's other volumes", "see skep volume ls, or "+move
	case g.requirements.MissingPlugin(n) != "":
		problem, remedy = "lacks the "+g.requirements.MissingPlugin(n), "install it there, or "+move
	default:
		why := cs.nodes.ExplainOn(g.requirements, n.GetId()).Reason()
		problem, remedy = "cannot run the task ("+why+")", "make room there, or "+move
	}
	if obstacle != "" {
		problem += "; it was not moved: " + obstacle
	}
	return extension.VolumeWaitMessage(fmt.Sprintf("%s on %s, which %s; %s", record.Name, name, problem, remedy))
}
