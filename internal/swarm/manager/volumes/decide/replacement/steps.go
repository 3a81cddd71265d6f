package replacement

import (
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// errEnded means that an operation is no longer in the store, because it was canceled or undone.
var errEnded = errors.New("the operation has ended")

// Result is what an operation has learned on the nodes.
type Result struct {
	// Installed.Time is set only for a standby.
	localvolume.Installed
	// Found has the target's answer after the installation, and Left the home's last one, by volume.
	Found map[string]localvolume.Facts
	Left  map[string]localvolume.Usage
	// IsLossless is set for a failover if the standby has got a last round after the writers had stopped.
	IsLossless bool
}

// Obstacle returns the reason why an operation cannot go on, as far as the store shows it. The error is a
// [*localvolume.TargetError] if another target may work.
func Obstacle(v *store.View, op *records.Operation) error {
	if staged, ok := op.Source.(records.FromStaging); ok && isBroken(op, staged.Handover) {
		return records.Conflict("skep restore has interrupted it")
	}
	for _, r := range op.Records {
		if op.Kind == localvolume.PlainMove && tasks.NodeDown(v.Nodes.Get(r.Node.ID)) {
			return records.Conflict("node %s went down", r.Node)
		}
		if tasks.NodeDown(v.Nodes.Get(r.Move.To.ID)) {
			return &localvolume.TargetError{Err: records.Conflict("node %s went down", r.Move.To)}
		}
	}
	if standby, ok := op.Source.(records.FromStandby); ok && op.Kind == localvolume.FailoverMove {
		return failoverObstacle(v, op, standby)
	}
	return nil
}

// current returns the stored version of an operation, or the reason why it cannot go on.
func current(v *store.View, id string) (*records.Operation, error) {
	op := records.OperationOf(v, id)
	if op == nil {
		return nil, errEnded
	}
	return op, Obstacle(v, op)
}

// put stores an operation. All its records get its phase.
func put(tx *store.Tx, op *records.Operation) error {
	for _, r := range op.Records {
		r.Move.Phase = op.Phase
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	if staged, ok := op.Source.(records.FromStaging); ok {
		staged.Phase = op.Phase
		return records.PutJSON(tx, localvolume.HandoverKind, op.ID, staged.Handover)
	}
	return nil
}

// Enter stores the phase of an operation. edit gets each record, to enter the progress, or what an installation may leave on
// the target. installs is the new Standby.Installs, if a standby is about to be installed.
//
// In the phase Stopping, the orchestrator stops the tasks that are in the way. Installing is the last transaction before a node
// changes its files. It proves that this manager still leads, so that a former leader installs nothing.
func Enter(tx *store.Tx, id string, phase localvolume.MovePhase, edit func(*localvolume.Record)) (installs int, _ error) {
	op, err := current(tx.View, id)
	if err != nil {
		return 0, err
	}
	op.Phase = phase
	for _, r := range op.Records {
		edit(r)
	}
	if staged, ok := op.Source.(records.FromStaging); ok && phase == localvolume.Stopping {
		err = hold(tx, staged.Handover)
	}
	if standby, ok := op.Source.(records.FromStandby); ok && phase == localvolume.Installing {
		installs, err = beginInstall(tx, op, standby)
	}
	if err != nil {
		return 0, err
	}
	return installs, put(tx, op)
}

// Commit makes the installed data of an operation the current data, and ends the operation. For a restore, the caller
// replaces the services in the same transaction.
func Commit(tx *store.Tx, id string, result Result, now time.Time) error {
	op, err := current(tx.View, id)
	if err != nil {
		return err
	}
	if left := Awaited(tx.View, op); len(left) > 0 {
		return fmt.Errorf("task %s was started during the %s", swarmv1.TaskName(left[0]), op.Kind)
	}
	if err := addOlderCopies(tx, op, result.Older, now); err != nil {
		return err
	}
	if err := recordEvent(tx, op, result, now); err != nil {
		return err
	}
	if staged, ok := op.Source.(records.FromStaging); ok {
		return commitHandover(tx, op, staged.Handover, result, now)
	}
	if standby, ok := op.Source.(records.FromStandby); ok && op.Kind == localvolume.FailoverMove {
		return commitFailover(tx, op, standby, result, now)
	}
	return commitMove(tx, op, result, now)
}

// NoteOlderCopies records the older copies that one target has reported, while others have yet to install their data.
func NoteOlderCopies(tx *store.Tx, id string, older map[string]string, now time.Time) error {
	op := records.OperationOf(tx.View, id)
	if op == nil {
		return errEnded
	}
	return addOlderCopies(tx, op, older, now)
}

// addOlderCopies records the older copies that the targets have reported.
func addOlderCopies(tx *store.Tx, op *records.Operation, older map[string]string, now time.Time) error {
	for _, r := range op.Records {
		if older[r.Name] == "" {
			continue
		}
		renamed := localvolume.Copy{Node: r.Move.To, Place: older[r.Name], IsRenamed: true, Origin: localvolume.Replaced, Since: now}
		if former := r.CopyOn(r.Move.To.ID); records.HasLostWrites(tx.View, r, former) {
			renamed.Origin = former.Origin
			renamed.Since = former.Since
		}
		r.AddCopy(renamed)
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// maxReason limits the stored reason of a failure, which may quote a node.
const maxReason = 1000

// Fail undoes an operation if it may be undone. Otherwise it stores the reason, and the leader must try again. older has the
// copies that were made before the failure. Fail reports whether the operation has ended.
func Fail(tx *store.Tx, id string, failure error, older map[string]string, now time.Time) (hasEnded bool, _ error) {
	op := records.OperationOf(tx.View, id)
	if op == nil {
		return true, nil
	}
	if err := addOlderCopies(tx, op, older, now); err != nil {
		return false, err
	}
	why := fmt.Sprintf("%.*s", maxReason, failure)
	staged, isStaged := op.Source.(records.FromStaging)
	switch {
	case !isStaged:
		_, dueToTarget := errors.AsType[*localvolume.TargetError](failure)
		return true, undoMove(tx, op, why, dueToTarget, now)
	case op.MayUndo():
		return true, undoHandover(tx, op, staged.Handover, why, now)
	case isBroken(op, staged.Handover):
		return true, endHandover(tx, op, staged.Handover, why, now)
	}
	staged.Error = why
	return false, put(tx, op)
}

// Cancel undoes the operation of a volume. An import or a restore that is installing can be canceled only if it cannot finish.
// Its data then stays as it is.
func Cancel(tx *store.Tx, volume string, now time.Time) error {
	r := records.Get(tx.View, volume)
	if r == nil {
		return records.Unknown(volume)
	}
	if r.Move == nil {
		return records.Conflict("volume %s is not being moved; to end an import or a restore that still transfers its data, "+
			"interrupt its command", volume)
	}
	return cancel(tx, records.OperationOf(tx.View, r.Move.ID), "volume "+volume, now)
}

// CancelRestore is Cancel for the restore of a stack, which may have no volume.
func CancelRestore(tx *store.Tx, stack string, now time.Time) error {
	h := records.RestoreOf(tx.View, stack)
	if h == nil {
		return errdefs.ErrNotFound.WithMessage("the stack " + stack + " is not being restored")
	}
	return cancel(tx, records.OperationOf(tx.View, h.ID), "the stack "+stack, now)
}

func cancel(tx *store.Tx, op *records.Operation, subject string, now time.Time) error {
	const why = "a user has canceled it"
	staged, isStaged := op.Source.(records.FromStaging)
	if !isStaged {
		return undoMove(tx, op, why, false, now)
	}
	if !op.MayUndo() && staged.Error == "" {
		return records.Conflict("the %s of %s is replacing its files; wait until it has ended, or has reported an error", op.Kind, subject)
	}
	return undoHandover(tx, op, staged.Handover, why, now)
}
