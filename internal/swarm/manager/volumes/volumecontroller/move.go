package volumecontroller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// pollInterval is the time between checks while a move waits for tasks or engines.
	pollInterval = 50 * time.Millisecond
	// enginePatience is how long a move waits for this manager to connect to the engines.
	enginePatience = 10 * time.Second
	// stopMargin is how long a move waits for tasks to stop, in addition to their grace period.
	stopMargin = time.Minute
	// progressInterval is the time between writes of a move's progress.
	progressInterval = time.Second
	// checkTimeout limits the measuring of volumes, installTimeout the switch to the new data, and
	// discardTimeout the cleaning up after a failure.
	checkTimeout   = 10 * time.Minute
	installTimeout = 5 * time.Minute
	discardTimeout = 30 * time.Second
)

// runningMoves has the moves that this leader carries out.
type runningMoves struct {
	goroutines *sync.WaitGroup
	cancel     map[string]context.CancelFunc // by the ID of the move
}

// superviseMoves runs a mover for each move in inProgress, which has the records by the ID of their move. It
// cancels the other movers, and undoes the moves that have lost a node.
func (c *Controller) superviseMoves(
	ctx context.Context, view *store.View, running *runningMoves, inProgress map[string][]*localvolume.Record,
) error {
	for id, cancel := range running.cancel {
		if inProgress[id] == nil {
			cancel()
			delete(running.cancel, id)
		}
	}
	for id, records := range inProgress {
		m := &mover{Controller: c, move: *records[0].Move, from: records[0].Node, records: records}
		if lost := m.checkNodes(view); lost != nil {
			if err := m.undo(ctx, lost); err != nil {
				return err
			}
		} else if running.cancel[id] == nil {
			moving, cancel := context.WithCancel(ctx)
			running.cancel[id] = cancel
			running.goroutines.Go(func() { m.run(moving, ctx) })
		}
	}
	return nil
}

// mover carries out one move.
type mover struct {
	*Controller
	move       localvolume.Move
	from       localvolume.Node
	records    []*localvolume.Record      // as they were when the mover started, sorted by name
	attempt    string                     // identifies the staged data; empty before the copy
	sourceFree int64                      // Usage.Free of the source
	continues  bool                       // the target has the data of a live pass
	copied     atomic.Int64               // bytes, in all passes
	arrivals   map[string]volumes.Arrival // by volume
}

// errMoveEnded is returned if a move is no longer in the store, because it was canceled or undone.
var errMoveEnded = errors.New("the move has ended")

// run finishes or undoes the move, unless ctx is done first. leading outlasts ctx if only the move has ended.
func (m *mover) run(ctx, leading context.Context) {
	select {
	case m.copySlots <- struct{}{}:
		defer func() { <-m.copySlots }()
	case <-ctx.Done():
		return
	}
	failure := m.carryOut(ctx)
	if failure == nil {
		return
	}
	retry := backoff.Backoff{Min: pollInterval, Max: recheckInterval}
	for ctx.Err() == nil && m.undo(ctx, failure) != nil {
		_ = retry.Wait(ctx) // the loop checks ctx
	}
	m.discard(leading)
}

func (m *mover) carryOut(ctx context.Context) error {
	m.log.Info("volume move has begun", m.attributes()...)
	m.awaitEngines(ctx)
	if m.move.Standby != "" {
		return m.carryOutWithStandby(ctx)
	}
	size, err := m.check(ctx)
	if err != nil {
		return err
	}
	m.move.Size = size
	if err := m.prepareTarget(ctx); err != nil {
		return err
	}
	err = m.update(ctx, func(r *localvolume.Record) {
		r.Move.Phase, r.Move.Size, r.Move.Copied = localvolume.Stopping, size, m.copied.Load()
	})
	if err != nil {
		return err
	}
	deadline, err := m.awaitStop(ctx)
	if err != nil {
		return err
	}
	if err := m.copyAll(ctx, deadline); err != nil {
		return err
	}
	if err := m.install(ctx); err != nil {
		return err
	}
	return m.finish(ctx)
}

// checkNodes returns an error if the source or the target is down, or was removed.
func (m *mover) checkNodes(view *store.View) error {
	switch {
	case m.cfg.Engines == nil:
		return errors.New("this manager has no access to the engines of nodes")
	case tasks.NodeDown(view.Nodes.Get(m.from.ID)):
		return fmt.Errorf("node %s went down", m.from)
	case tasks.NodeDown(view.Nodes.Get(m.move.To.ID)):
		return onTarget("node %s went down", m.move.To)
	}
	return nil
}

func onTarget(format string, args ...any) error {
	return &localvolume.TargetError{Err: fmt.Errorf(format, args...)}
}

func isDueToTarget(err error) bool {
	_, ok := errors.AsType[*localvolume.TargetError](err)
	return ok
}

// awaitEngines gives a manager that has just started the time to connect to both engines.
func (m *mover) awaitEngines(ctx context.Context) {
	for began := time.Now(); time.Since(began) < enginePatience; {
		known := m.cfg.Engines.Inventories()
		if (known[m.from.ID].Answers && known[m.move.To.ID].Answers) || backoff.Sleep(ctx, pollInterval) != nil {
			return
		}
	}
}

// awaitStop blocks until no task on the source or the target mounts the volumes. It returns the time by which
// their containers should have stopped.
func (m *mover) awaitStop(ctx context.Context) (deadline time.Time, err error) {
	began := time.Now()
	deadline = began.Add(stopMargin)
	for {
		left := m.occupants(m.cfg.Store.View())
		if len(left) == 0 {
			return deadline, nil
		}
		for _, t := range left {
			grace := t.GetSpec().GetContainer().GetStopGracePeriod().AsDuration()
			if end := began.Add(grace + stopMargin); end.After(deadline) {
				deadline = end
			}
		}
		if time.Now().After(deadline) {
			return deadline, fmt.Errorf("task %s has not stopped", swarmv1.TaskName(left[0]))
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return deadline, err
		}
	}
}

func (m *mover) occupants(view *store.View) []*swarmv1.Task {
	var all []*swarmv1.Task
	for _, r := range m.records {
		all = append(all, volumes.Occupants(view, m.from.ID, r.Name)...)
		all = append(all, volumes.Occupants(view, m.move.To.ID, r.Name)...)
	}
	return all
}

// install replaces the target's volumes by the staged data.
func (m *mover) install(ctx context.Context) error {
	// Tasks and users may have written to the target since the first check.
	if err := m.checkTargetData(ctx); err != nil {
		return err
	}
	// This write proves that this manager still leads, so that a former leader installs nothing. If the move
	// is undone from here on, the target has an older copy.
	err := m.update(ctx, func(r *localvolume.Record) {
		r.Move.Phase, r.Move.Copied = localvolume.Installing, r.Move.Size
		r.AddCopy(localvolume.Copy{
			Node: r.Move.To, Origin: localvolume.Moved, Since: time.Now(), Requested: true, Attempt: m.attempt,
		})
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	for _, r := range m.outermost() {
		if err := m.cfg.Engines.Install(ctx, m.move.To.ID, r.Name, m.attempt); err != nil {
			return &localvolume.TargetError{Err: err}
		}
	}
	for _, r := range m.records {
		installed, err := m.cfg.Engines.Inspect(ctx, m.move.To.ID, r.Name)
		if err == nil && !installed.Exists {
			err = fmt.Errorf("volume %s has vanished from %s", r.Name, m.move.To)
		}
		if err != nil {
			return &localvolume.TargetError{Err: err}
		}
		if err := m.checkArrival(ctx, r); err != nil {
			return err
		}
		m.arrivals[r.Name] = volumes.Arrival{Token: installed.Token, LastChange: m.arrivals[r.Name].LastChange}
	}
	return nil
}

// finish makes the target current.
func (m *mover) finish(ctx context.Context) error {
	err := m.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if !m.inProgress(tx.View) {
			return errMoveEnded
		}
		if left := m.occupants(tx.View); len(left) > 0 {
			return fmt.Errorf("task %s was started during the move", swarmv1.TaskName(left[0]))
		}
		if err := m.checkNodes(tx.View); err != nil {
			return err
		}
		return volumes.FinishMove(tx, m.move.ID, m.arrivals, time.Now())
	})
	if err != nil {
		return err
	}
	m.log.Info("volume has moved", m.attributes()...)
	if m.move.Automatic {
		for _, r := range m.records {
			m.audit(r.Name, "move", m.move.To)
		}
	}
	return nil
}

// maxReason limits the stored reason of a failure, which may quote a node.
const maxReason = 1000

// undo ends the move and leaves the source current, unless the move has ended already.
func (m *mover) undo(ctx context.Context, failure error) error {
	why := fmt.Sprintf("%.*s", maxReason, failure)
	err := m.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if !m.inProgress(tx.View) {
			return errMoveEnded
		}
		return volumes.UndoMove(tx, m.move.ID, why, isDueToTarget(failure), time.Now())
	})
	if errors.Is(err, errMoveEnded) {
		return nil
	}
	if err == nil {
		m.log.Error("volume move has failed; the data stays on its node", append(m.attributes(), "err", why)...)
	}
	return err
}

// discard removes the staged data of both nodes. If that fails, a node removes it when its daemon starts, or at the
// next move.
func (m *mover) discard(ctx context.Context) {
	if m.attempt == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, discardTimeout)
	defer cancel()
	for _, node := range []string{m.move.To.ID, m.from.ID} {
		for _, r := range m.records {
			if err := m.cfg.Engines.Discard(ctx, node, r.Name, m.attempt); err != nil {
				m.log.Debug("staged data of a move was not removed", append(m.attributes(), "err", err)...)
			}
		}
	}
}

// update changes the records of the move in one transaction.
func (m *mover) update(ctx context.Context, edit func(*localvolume.Record)) error {
	return m.cfg.Store.Update(ctx, func(tx *store.Tx) error { return m.change(tx, edit) })
}

func (m *mover) change(tx *store.Tx, edit func(*localvolume.Record)) error {
	if !m.inProgress(tx.View) {
		return errMoveEnded
	}
	for _, known := range m.records {
		r := volumes.Get(tx.View, known.Name)
		edit(r)
		if err := volumes.Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// inProgress reports whether all records still have this move.
func (m *mover) inProgress(view *store.View) bool {
	for _, known := range m.records {
		r := volumes.Get(view, known.Name)
		if r == nil || r.Move == nil || r.Move.ID != m.move.ID {
			return false
		}
	}
	return true
}

// outermost returns the records of the data that is copied. The other paths travel inside of these.
func (m *mover) outermost() []*localvolume.Record {
	isInner := func(r *localvolume.Record) bool {
		return localvolume.Outermost(volumes.NamesOf(m.records), r.Name) != r.Name
	}
	return slices.DeleteFunc(slices.Clone(m.records), isInner)
}

// attributes describes the move for the log.
func (m *mover) attributes() []any {
	return []any{"volumes", strings.Join(volumes.NamesOf(m.records), ","), "from", m.from.String(), "to", m.move.To.String()}
}
