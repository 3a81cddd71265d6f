package replacement

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// StartFailover records a user's failover of a volume to its standby, which the leader then carries out. If a failover is in
// progress, it changes nothing. It returns the ID of the operation. On error, it writes nothing.
func StartFailover(tx *store.Tx, volume string) (id string, err error) {
	if r := records.Get(tx.View, volume); r != nil && r.Move.IsFailover() {
		return r.Move.ID, nil
	}
	s, err := failover.CheckFailover(tx.View, volume)
	if err != nil {
		return "", err
	}
	move := &localvolume.Move{}
	if failover.HasLivingHome(tx.View, s) {
		move.Cause = localvolume.UserRequest
	}
	return startFailover(tx, s, move)
}

// StartAutomaticFailover is StartFailover for the leader. After a failure, it leaves a living home alone for some time.
func StartAutomaticFailover(tx *store.Tx, volume string, cause localvolume.FailoverCause, now time.Time) (id string, err error) {
	r := records.GetOrNew(tx.View, volume)
	if r.Move.IsFailover() {
		return r.Move.ID, nil
	}
	if cause != localvolume.HomeLost && !records.RetryAt(r, now).IsZero() && r.LastMove.Kind == localvolume.FailoverMove {
		return "", records.Conflict("%s", r.LastMove.Error)
	}
	s, err := failover.CheckDue(tx.View, volume, cause)
	if err != nil {
		return "", err
	}
	return startFailover(tx, s, &localvolume.Move{Automatic: true, Cause: cause})
}

// startFailover completes a move, and gives it to all volumes of a standby.
func startFailover(tx *store.Tx, s *localvolume.Standby, move *localvolume.Move) (id string, err error) {
	move.ID = randomid.New()
	move.Kind = localvolume.FailoverMove
	move.Phase = localvolume.Checking
	move.To = s.Node
	move.Standby = s.ID
	for _, name := range s.Volumes() {
		r := records.Get(tx.View, name)
		if err := records.CheckSettled(r); err != nil {
			return "", err
		}
		r.Move = move
		if err := records.Put(tx, r); err != nil {
			return "", err
		}
	}
	return move.ID, nil
}

// allowedStandby returns the standby that the failover of a record may install, or the reason why it may not go on.
func allowedStandby(v *store.View, r *localvolume.Record) (*localvolume.Standby, error) {
	switch {
	case r.Move.Automatic:
		return failover.CheckDue(v, r.Name, r.Move.Cause)
	case r.Move.StopsHome():
		return failover.CheckStandby(v, r.Name)
	}
	s, err := failover.CheckFailover(v, r.Name)
	if err == nil && failover.HasLivingHome(v, s) {
		return nil, records.Conflict("%s is up again, and has newer data than the standby", r.Node)
	}
	return s, err
}

// failoverObstacle returns an error unless the failover could still start now. If the home is lost, that is the proof that
// the writers have stopped. Otherwise Awaited has the proof.
func failoverObstacle(v *store.View, op *records.Operation, from records.FromStandby) error {
	s, err := allowedStandby(v, from.First)
	if err != nil {
		return err
	}
	isLacking := func(name string) bool { return s.Tokens[name] == "" }
	if s.ID != from.StandbyID || slices.ContainsFunc(op.Names(), isLacking) {
		return records.Conflict("its standby has changed")
	}
	return nil
}

// FailoverOutcome reports whether the failover with an ID has ended, and returns its record or the reason of its failure.
// volume is one of those that take part.
func FailoverOutcome(v *store.View, id, volume string) (_ *localvolume.Failover, hasEnded bool, _ error) {
	r := records.GetOrNew(v, volume)
	if r.Move != nil && r.Move.ID == id {
		return nil, false, nil
	}
	for _, f := range records.Failovers(v) {
		if f.ID == id {
			return f, true, nil
		}
	}
	if r.LastMove != nil && r.LastMove.ID == id {
		return nil, true, records.Conflict("%s", r.LastMove.Error)
	}
	return nil, true, records.Conflict("the failover has ended, and its result is no longer known; see skep volume ls")
}

// beginInstall marks the standby of an operation, so that an interrupted installation can be repeated over its own files. It
// also keeps the leader from trying a failover that a user has begun.
func beginInstall(tx *store.Tx, op *records.Operation, from records.FromStandby) (installs int, _ error) {
	for _, r := range op.Records {
		l := records.LeaseOf(tx.View, r.Name)
		if l == nil || !r.Move.IsFailover() || r.Move.Automatic {
			continue
		}
		l.IsManual = true
		if err := records.PutJSON(tx, localvolume.LeaseKind, l.ID, l); err != nil {
			return 0, err
		}
	}
	err := records.ChangeStandby(tx, from.StandbyID, func(s *localvolume.Standby) {
		s.Installs++
		s.Installing = true
		installs = s.Installs
	})
	return installs, err
}

// commitFailover makes the node of a standby the home of its volumes, and records what that gives up. It removes
// the earlier failovers that have nothing more to report.
func commitFailover(tx *store.Tx, op *records.Operation, from records.FromStandby, result Result, now time.Time) (err error) {
	event := &localvolume.Failover{
		ID: op.ID, Owner: from.First.OwnerText(), From: from.Home, To: from.To, At: now, DataTime: result.Time,
		IsAutomatic: from.First.Move.Automatic, Cause: from.First.Move.Cause, IsLossless: result.IsLossless,
	}
	for _, r := range op.Records {
		// The lease ends in this transaction. Otherwise a returning home could hold it again for a moment.
		if l := records.LeaseOf(tx.View, r.Name); l != nil {
			event.LastContact = l.LastContact
			if err := records.DeleteJSON(tx, localvolume.LeaseKind, l.ID); err != nil {
				return err
			}
		}
	}
	if result.IsLossless {
		err = commitMove(tx, op, result, now)
	} else {
		event.SetVolumes(records.NamesOf(op.Outermost()))
		err = giveUpHome(tx, op, from, result, now)
	}
	if err != nil {
		return err
	}
	for _, f := range records.Failovers(tx.View) {
		if now.Sub(f.At) > localvolume.FailoverNews && len(records.LostCopies(tx.View, f)) == 0 {
			if err := records.DeleteJSON(tx, localvolume.FailoverKind, f.ID); err != nil {
				return err
			}
		}
	}
	return records.PutJSON(tx, localvolume.FailoverKind, event.ID, event)
}

// giveUpHome commits a failover whose standby may lack some writes of the home.
func giveUpHome(tx *store.Tx, op *records.Operation, from records.FromStandby, result Result, now time.Time) error {
	if err := repeatUndoneJobs(tx, op, records.StandbyOf(tx.View, from.First.Name).Release, now); err != nil {
		return err
	}
	if err := setMoves(tx, op.Records, nil); err != nil {
		return err
	}
	for _, name := range op.Names() {
		r := records.Get(tx.View, name)
		if err := moveReservations(tx, r, from.To, false); err != nil {
			return err
		}
		if err := makeCurrent(tx, records.Get(tx.View, name), from.To.ID, result.Found[name], now); err != nil {
			return err
		}
		if err := keepMovedCopies(tx, r, result.Time); err != nil {
			return err
		}
	}
	return records.ChangeStandby(tx, from.StandbyID, func(stored *localvolume.Standby) {
		maps.DeleteFunc(stored.Tokens, func(name, _ string) bool { return slices.Contains(op.Names(), name) })
	})
}

// repeatUndoneJobs begins a new run of each job, such as a migration, if the standby may lack some of its work.
func repeatUndoneJobs(tx *store.Tx, op *records.Operation, release *localvolume.Release, now time.Time) error {
	for _, r := range op.Records {
		for _, job := range datagroup.UndoneJobs(tx.View, r.Stack, release) {
			next := job.GetJobStatus().GetJobIteration().GetIndex() + 1
			job = store.Copy(job)
			job.JobStatus = &swarmv1.JobStatus{JobIteration: &swarmv1.Version{Index: next}, LastExecution: timestamppb.New(now)}
			if err := tx.Update(job); err != nil {
				return err
			}
		}
	}
	return nil
}

// keepMovedCopies lets later moves replace the copies that moves have left before the standby's round. All their data
// went into the standby, so the failover has not given them up. before is the record without the failover.
func keepMovedCopies(tx *store.Tx, before *localvolume.Record, round time.Time) error {
	r := records.Get(tx.View, before.Name)
	for _, old := range before.Mountable() {
		if c := r.CopyOn(old.Node.ID); c != nil && old.Origin == localvolume.Moved && old.Since.Before(round) {
			c.Origin = localvolume.Moved
		}
	}
	return records.Put(tx, r)
}
