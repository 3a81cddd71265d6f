package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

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

// volumeMove is a plan to take a volume along to the node that its replica can run on.
type volumeMove struct {
	volume    string
	group     *group
	placement nodeset.Placement // reserved until the end of the round, so that moves spread like tasks
}

// scheduleWithVolumes places the only task of g where its volumes allow, or records why it waits.
func (cs *clusterState) scheduleWithVolumes(r *round, view *store.View, g *group, changed *changedSet, now time.Time) {
	t := g.tasks[0]
	retryDue := !g.moveRetryAt.IsZero() && !now.Before(g.moveRetryAt)
	if g.site == nil || cs.volumesChanged {
		g.site = new(volumes.SiteOf(view, cs.volumeSettings, t))
	} else if g.noNodeFits && len(changed.ids) == 0 && !retryDue {
		r.recheckAt(g.moveRetryAt)
		return
	}
	g.noNodeFits, g.moveRetryAt = false, time.Time{}
	reason := g.site.Wait
	if reason == "" && !g.site.Unknown {
		at, ok := cs.placeAtSite(g, now)
		if ok {
			status := r.assigned
			if g.key.node != "" {
				status = r.confirmed
			}
			r.updates = append(r.updates, statusUpdate{task: t, status: status, group: g, placement: at})
			return
		}
		reason = cs.explainSite(r, view, g, now)
	}
	g.noNodeFits, g.networkError = true, ""
	r.recheckAt(g.moveRetryAt)
	if reason != "" {
		cs.reportReason(r, g, 0, reason, func(known string) bool { return known == reason })
	}
}

// placeAtSite reserves a node for the task of g.
func (cs *clusterState) placeAtSite(g *group, now time.Time) (nodeset.Placement, bool) {
	site := g.site
	if g.key.node != "" {
		return cs.nodes.PlaceOn(g.requirements, g.key.node)
	}
	if site.Node != "" && site.Allows(site.Node) {
		at, ok := cs.nodes.PlaceOn(g.requirements, site.Node)
		if ok || cs.waitsForRoom(g) {
			return at, ok
		}
	}
	if site.Required || (site.Restricted && len(site.Candidates) == 0) {
		return nodeset.Placement{}, false
	}
	return cs.placeAmong(g, now, site.Candidates)
}

// placeAmong reserves the best of some nodes for the task of g. Without nodes, it considers all.
func (cs *clusterState) placeAmong(g *group, now time.Time, nodes []string) (nodeset.Placement, bool) {
	places := cs.nodes.Place(g.requirements, 1, now, nodes...)
	if len(places) == 0 {
		return nodeset.Placement{}, false
	}
	return places[0], true
}

// waitsForRoom reports whether a task that could start without its data waits nevertheless, because the
// node with the data lacks only free resources or ports.
func (cs *clusterState) waitsForRoom(g *group) bool {
	return g.site.WaitsForRoom && cs.nodes.MayFit(g.requirements, g.site.Node)
}

// explainSite returns why the task of g has no node. If a move of its volume can change that, it adds the
// move to r and returns "".
func (cs *clusterState) explainSite(r *round, view *store.View, g *group, now time.Time) string {
	site := g.site
	switch {
	case g.key.node != "":
		return cs.nodes.ExplainOn(g.requirements, g.key.node).Error()
	case site.Required:
		return cs.explainVolumeNode(r, view, g, now)
	case site.Restricted && cs.fitsAnywhere(view, g):
		return restrictionReason(site.Restriction)
	case cs.waitsForRoom(g):
		name := localvolume.NodeOf(view.Nodes.Get(site.Node))
		return extension.NoSuitableNodeMessage(fmt.Sprintf("%s on %s, which has the data of this replica's local "+
			"volume; make room there, or add the constraint node.hostname!=%[2]s to start it elsewhere without the data",
			cs.nodes.ExplainOn(g.requirements, site.Node).Reason(), name))
	}
	return cs.nodes.Explain(g.requirements).Error()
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

// explainVolumeNode is explainSite for a task that cannot run on the only node with its data.
func (cs *clusterState) explainVolumeNode(r *round, view *store.View, g *group, now time.Time) string {
	t, record, n := g.tasks[0], g.site.Record, view.Nodes.Get(g.site.Node)
	if n == nil {
		return "" // the volume controller is about to give the data up
	}
	name := localvolume.NodeOf(n)
	service := t.GetServiceAnnotations().GetName()
	separate := record.SeparateCopy(service) != nil
	move := "move the data: skep volume move " + record.Name + " NODE"
	leave := "start without the data: skep volume give-up " + strings.Join(g.site.Volumes, " ")
	if separate || (n.GetStatus().GetState() == swarmv1.NodeStatus_READY && !movesVolumes(n)) {
		leave = "start without the data: docker service update --label-add " + volumes.LeaveLabel + " " + service
		move = leave
	}
	var problem, remedy string
	mayMove := false
	switch availability := n.GetSpec().GetAvailability(); {
	case !separate && volumes.HasRejoined(view, n):
		problem = "is down, and a new node has its hostname"
		remedy = fmt.Sprintf("if that has the data: skep volume use %s %s, or %s", record.Name, name, leave)
	case tasks.NodeDown(n):
		problem, remedy = "is down", "bring the node back, or "+leave
	case n.GetStatus().GetState() != swarmv1.NodeStatus_READY:
		problem, remedy = "is not connected", "bring the node back, or "+leave
	case availability == swarmv1.NodeSpec_DRAIN:
		problem, remedy, mayMove = "is drained", "make the node active again, or "+move, true
	case !volumes.MeetsConstraints(t.GetSpec(), n):
		problem, remedy = "does not meet the constraints", "change them, or "+move
		// A backup that is added later must not stop the database.
		mayMove = record.Owner == service || cameWithOwner(view, t, record)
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
	if mayMove && !separate && cs.volumeSettings.MoveLimit > 0 {
		obstacle := cs.planVolumeMove(r, view, g, now)
		if obstacle == "" {
			return ""
		}
		problem += "; it was not moved: " + obstacle
	}
	return extension.VolumeWaitMessage(fmt.Sprintf("%s on %s, which %s; %s", record.Name, name, problem, remedy))
}

// deployTime is how far apart the services of one stack may be created.
const deployTime = 15 * time.Second

// cameWithOwner reports whether t is a replica of a service, and was created before or together with the tasks
// of the volume's owner on its node. It is then only by chance that the owner has chosen that node.
func cameWithOwner(view *store.View, t *swarmv1.Task, record *localvolume.Record) bool {
	if tasks.IsJob(view.Services.Get(t.GetServiceId())) {
		return false
	}
	earliest, found := t.GetMeta().GetCreatedAt().AsTime().Add(-deployTime), false
	for other := range view.Tasks.ByNode(record.Node.ID) {
		if other.GetServiceAnnotations().GetName() != record.Owner {
			continue
		}
		if other.GetMeta().GetCreatedAt().AsTime().Before(earliest) {
			return false
		}
		found = true
	}
	return found
}

func movesVolumes(n *swarmv1.Node) bool {
	return extension.CapabilitiesOf(n.GetDescription()).MovesVolumes
}

// planVolumeMove adds a move of the volumes of g's task to r, or returns why they do not move now.
func (cs *clusterState) planVolumeMove(r *round, view *store.View, g *group, now time.Time) (obstacle string) {
	record := g.site.Record
	var unfit []string
	failure := ""
	retryAt := volumes.RetryAt(record, now)
	if !retryAt.IsZero() && g.tasks[0].GetMeta().GetCreatedAt().AsTime().After(record.LastMove.At) {
		retryAt = record.LastMove.At.Add(volumes.MinRetryDelay) // a new drain or update begins the backoff again
	}
	if now.Before(retryAt) {
		g.moveRetryAt, unfit, failure = retryAt, record.LastMove.Unfit, record.LastMove.Error
		if len(unfit) == 0 {
			return failure
		}
	}
	if r.volumeUsers == nil {
		r.volumeUsers = volumes.Users(view)
	}
	together, err := volumes.NewGroup(view, r.volumeUsers, record.Name)
	if err != nil {
		return err.Error()
	}
	var targets []string
	obstacle = "no other node can take it"
	for n := range view.Nodes.All() {
		switch {
		case slices.Contains(unfit, n.GetId()) || together.CheckTarget(n) != nil:
		case together.KeepsCopiesOn(n.GetId()):
			targets = append(targets, n.GetId())
		default:
			obstacle = "no other node can take it without replacing other data (see skep volume ls, and --replace)"
		}
	}
	if len(targets) > 0 {
		at, ok := cs.placeAmong(g, now, targets)
		if ok {
			r.volumeMoves = append(r.volumeMoves, volumeMove{record.Name, g, at})
			return ""
		}
	}
	return cmp.Or(failure, obstacle)
}

// startVolumeMoves records the moves of a round. A move that has become impossible is skipped: the watch
// delivers the change, and a later round decides again.
func (s *Scheduler) startVolumeMoves(ctx context.Context, moves []volumeMove) error {
	for _, m := range moves {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			if !needsNode(tx.Tasks.Get(m.group.tasks[0].GetId())) {
				return nil
			}
			request := volumes.MoveRequest{Volume: m.volume, To: m.placement.Node.GetId(), Automatic: true}
			_, _, err := volumes.StartMove(tx, request)
			return err
		})
		if err != nil && !errors.Is(err, errdefs.ErrConflict) && !errors.Is(err, errdefs.ErrNotFound) {
			return err
		}
	}
	return nil
}
