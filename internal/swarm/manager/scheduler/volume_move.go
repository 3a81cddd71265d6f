package scheduler

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// volumeMove is a plan to take a volume along to the node that its replica can run on.
type volumeMove struct {
	volume    string
	group     *group
	placement nodeset.Placement // reserved until the end of the round, so that moves spread like tasks
}

// isStranded reports whether a drain or a constraint keeps the task of g from its data, and the data may follow
// the task.
func (cs *clusterState) isStranded(view *store.View, g *group) bool {
	t, site, n := g.first(), g.site, view.Nodes.Get(g.site.Node)
	service := t.GetServiceAnnotations().GetName()
	needsDataNode := site.Required && !site.Unknown && site.Wait == ""
	switch {
	case !needsDataNode, g.key.node != "", cs.volumeSettings.MoveLimit <= 0:
		return false
	case n.GetStatus().GetState() != swarmv1.NodeStatus_READY, site.Record.SeparateCopy(service) != nil:
		return false
	case n.GetSpec().GetAvailability() == swarmv1.NodeSpec_DRAIN:
		return true
	}
	// A backup that is added later must not stop the database.
	return !volumes.MeetsConstraints(t.GetSpec(), n) &&
		(site.Record.Owner == service || cameWithOwner(view, t, site.Record))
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

// planVolumeMoves adds a move to r for each stranded task, or records why its data stays.
func (cs *clusterState) planVolumeMoves(r *round) {
	if len(r.stranded) == 0 {
		return
	}
	users := volumes.Users(r.view)
	for _, g := range r.stranded {
		obstacle := cs.planVolumeMove(r, g, users)
		if obstacle != "" {
			r.report(g, cs.explainVolumeNode(r.view, g, obstacle))
		}
		r.recheckAt(g.moveRetryAt)
	}
}

// planVolumeMove adds a move of the volumes of g's task to r, or returns why they do not move now.
func (cs *clusterState) planVolumeMove(r *round, g *group, users map[string][]*volumes.User) (obstacle string) {
	record := g.site.Record
	var unfit []string
	failure := ""
	retryAt := volumes.RetryAt(record, r.now)
	if !retryAt.IsZero() && g.tasks[0].GetMeta().GetCreatedAt().AsTime().After(record.LastMove.At) {
		retryAt = record.LastMove.At.Add(volumes.MinRetryDelay) // a new drain or update begins the backoff again
	}
	if r.now.Before(retryAt) {
		g.moveRetryAt, unfit, failure = retryAt, record.LastMove.Unfit, record.LastMove.Error
		if len(unfit) == 0 {
			return failure
		}
	}
	together, err := volumes.NewGroup(r.view, users, record.Name)
	if err != nil {
		return err.Error()
	}
	var targets []string
	obstacle = "no other node can take it"
	for n := range r.view.Nodes.All() {
		switch {
		case slices.Contains(unfit, n.GetId()) || together.CheckTarget(n) != nil:
		case together.KeepsCopiesOn(n.GetId()):
			targets = append(targets, n.GetId())
		default:
			obstacle = "no other node can take it without replacing other data (see skep volume ls, and --replace)"
		}
	}
	var places []nodeset.Placement
	cs.withoutPredecessor(g, func() { places = cs.reserveAmong(r, g, 1, targets) })
	if len(places) == 0 {
		return cmp.Or(failure, obstacle)
	}
	r.volumeMoves = append(r.volumeMoves, volumeMove{record.Name, g, places[0]})
	return ""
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
