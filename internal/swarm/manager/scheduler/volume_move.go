package scheduler

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
)

// volumeMove is a plan to take a volume along to the node that its replica can run on.
type volumeMove struct {
	volume    string
	group     *group
	placement nodeset.Placement // reserved until the end of the round, so that moves spread like tasks
}

// planVolumeMoves adds a move to r for each stranded task, or records why its data stays.
func (cs *clusterState) planVolumeMoves(r *round) {
	if len(r.stranded) == 0 {
		return
	}
	data := stackdata.Read(r.view)
	for _, g := range r.stranded {
		if slices.ContainsFunc(r.ongoingMoves, func(m volumeMove) bool { return m.group == g }) {
			continue // it follows the move of an earlier task
		}
		var obstacle string
		cs.visit(g.first(), func() {
			cs.withOwnRoom(r, g, func() { obstacle = cs.planVolumeMove(r, g, data) })
		})
		if obstacle != "" {
			r.report(g, cs.explainVolumeNode(r.view, g, obstacle))
		}
		r.recheckAt(g.moveRetryAt)
	}
}

// planVolumeMove adds a move of the volumes of g's task to r, or returns why they do not move now.
func (cs *clusterState) planVolumeMove(r *round, g *group, data *stackdata.Data) (obstacle string) {
	record := g.site.Record
	var unfit []string
	failure := ""
	retryAt := records.RetryAt(record, r.now)
	if !retryAt.IsZero() && g.tasks[0].GetMeta().GetCreatedAt().AsTime().After(record.LastMove.At) {
		retryAt = record.LastMove.At.Add(records.MinRetryDelay) // a new drain or update begins the backoff again
	}
	if r.now.Before(retryAt) {
		g.moveRetryAt, unfit, failure = retryAt, record.LastMove.Unfit, record.LastMove.Error
		if len(unfit) == 0 {
			return failure
		}
	}
	together, err := datagroup.NewGroup(data, record.Name)
	if err != nil {
		return err.Error()
	}
	targets, err := together.Targets(true, cs.nonTaskClaims, unfit)
	if err != nil {
		return cmp.Or(failure, err.Error())
	}
	places := cs.reserveTarget(r, g, targets)
	if len(places) == 0 {
		return cmp.Or(failure, "no other node can take it")
	}
	r.volumeMoves = append(r.volumeMoves, volumeMove{record.Name, g, places[0]})
	cs.reserveForFollowers(r, g, together.To(places[0].Node, true), places[0].Node.GetId())
	return ""
}

// reserveForFollowers holds places on the target for the other waiting tasks that need the data which moves for first.
func (cs *clusterState) reserveForFollowers(r *round, first *group, moving *datagroup.Group, target string) {
	for _, g := range cs.groupOrder {
		if g != first && g.noNodeFits && g.site != nil && slices.ContainsFunc(g.site.Volumes, moving.Has) {
			for _, place := range cs.reserveAmong(r, g, 1, []string{target}) {
				r.ongoingMoves = append(r.ongoingMoves, volumeMove{g.site.Record.Name, g, place})
			}
		}
	}
}

// reserveTarget reserves one of the targets for the task of g. If the data moves only to join the task's other data, no other
// node than that data's will do.
func (cs *clusterState) reserveTarget(r *round, g *group, targets []string) (places []nodeset.Placement) {
	site := g.site
	isToJoin := site.Apart != nil && tasksite.MayUse(r.view, g.first(), site.Node)
	allows := func(id string) bool { return slices.Contains(targets, id) && (!isToJoin || id == site.Apart.Node.ID) }
	cs.withoutPredecessor(g, func() {
		if set := r.setWith(site.Record.Name); !goesWithTask(set, g) {
			places = cs.reserveBest(r, g, set, allows)
		}
		if len(places) == 0 {
			places = cs.reserveAllowed(r, g, targets, allows)
		}
	})
	return places
}

// startVolumeMoves records the moves of a round. A move that has become impossible is skipped: the watch
// delivers the change, and a later round decides again.
func (s *Scheduler) startVolumeMoves(ctx context.Context, cs *clusterState, moves []volumeMove) error {
	for _, m := range moves {
		err := s.store.Update(ctx, func(tx *store.Tx) (err error) {
			if !needsNode(tx.Tasks.Get(m.group.tasks[0].GetId())) {
				return nil
			}
			request := replacement.MoveRequest{Volume: m.volume, To: m.placement.Node.GetId(), Automatic: true}
			cs.visit(m.group.tasks[0], func() { _, _, err = replacement.StartMove(tx, request) })
			return err
		})
		if err != nil && !errors.Is(err, errdefs.ErrConflict) && !errors.Is(err, errdefs.ErrNotFound) {
			return err
		}
	}
	return nil
}
