package replacement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// MoveRequest asks for a volume to be moved.
type MoveRequest struct {
	Volume string
	To     string // the ID of a node
	// Automatic and Replace are those of localvolume.Move.
	Automatic, Replace bool
	// Reserved has the resources of the target's containers that are not tasks. It may be nil.
	Reserved *nodeset.Allocation
}

// StartMove records a move, which the leader then carries out. It returns the ID of the move, and
// the names of all volumes that take part. On error, it writes nothing.
func StartMove(tx *store.Tx, req MoveRequest) (id string, names []string, err error) {
	group, err := datagroup.NewGroup(stackdata.Read(tx.View), req.Volume)
	if err != nil {
		return "", nil, err
	}
	target := tx.Nodes.Get(req.To)
	group = group.To(target, req.Automatic)
	if err := group.CheckMove(target, req.Reserved); err != nil {
		return "", nil, err
	}
	move := &localvolume.Move{
		ID: randomid.New(), To: localvolume.NodeOf(target), Phase: localvolume.Checking,
		Automatic: req.Automatic, Replace: req.Replace,
	}
	if !req.Replace {
		move.Standby = group.StandbyOn(req.To)
	}
	moving := slices.DeleteFunc(group.Records, records.IsOnlyReserved)
	for _, r := range moving {
		// The installation of a standby renames that copy.
		if !req.Replace && move.Standby == "" && records.HasLostWrites(tx.View, r, r.CopyOn(req.To)) {
			return "", nil, records.Conflict("the copy of %s on %s %s; skep doctor says how to save and remove it, "+
				"and skep volume move --replace replaces it", r.Name, move.To, volumestatus.LostWrites)
		}
	}
	return move.ID, records.NamesOf(moving), setMoves(tx, moving, move)
}

// setMoves gives a move to some records, or with nil ends theirs.
func setMoves(tx *store.Tx, all []*localvolume.Record, move *localvolume.Move) error {
	for _, r := range all {
		r.Move = move
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// moveReservations gives a new home to the directories in the group of first that are only reserved. It must be called
// before the home of first changes.
func moveReservations(tx *store.Tx, first *localvolume.Record, to localvolume.Node, automatic bool) error {
	for _, r := range datagroup.GroupOf(stackdata.Read(tx.View), first).To(tx.Nodes.Get(to.ID), automatic).Records {
		if records.IsOnlyReserved(r) {
			r.Node = to
			if err := records.Put(tx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func resultOf(r *localvolume.Record, now time.Time) *localvolume.MoveResult {
	return &localvolume.MoveResult{
		ID: r.Move.ID, Kind: r.Move.Kind, From: r.Node, To: r.Move.To, At: now, Automatic: r.Move.Automatic, Cause: r.Move.Cause,
	}
}

// OverLimit returns the error for volumes that together are too large to move without a user's command.
func OverLimit(volumes []*localvolume.Record, limit int64) error {
	subject := "it has"
	if len(volumes) > 1 {
		subject = fmt.Sprintf("the %d volumes that move together have", len(volumes))
	}
	return fmt.Errorf("%s more than %s (--volume-move-limit)", subject, units.BytesSize(float64(limit)))
}

// commitMove makes the target of a move the home. The source stays as an older copy.
func commitMove(tx *store.Tx, op *records.Operation, result Result, now time.Time) error {
	for _, name := range op.Names() {
		r := records.Get(tx.View, name)
		token := result.Found[name].Token
		left := result.Left[name]
		if err := moveReservations(tx, r, r.Move.To, r.Move.Automatic); err != nil {
			return err
		}
		if err := records.RetokenStandbys(tx, r, token); err != nil {
			return err
		}
		r.LastMove = resultOf(r, now)
		r.AddCopy(localvolume.Copy{
			Node: r.Node, Place: cmp.Or(left.Path, name), Origin: localvolume.Moved, Since: now, Token: r.Token, LastChange: left.LastChange,
		})
		r.Place(r.Move.To, r.Created)
		r.Move = nil
		r.Token = token
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// undoMove ends a move or a failover, and leaves the home as it is. dueToTarget means that another target may work.
func undoMove(tx *store.Tx, op *records.Operation, why string, dueToTarget bool, now time.Time) error {
	for _, r := range op.Records {
		result := resultOf(r, now)
		result.Error = why
		if last := r.LastMove; last != nil && now.Sub(last.At) < 2*records.RetryDelay(last) {
			result.Retries = last.Retries + 1
		}
		if dueToTarget && r.Move.Automatic {
			result.Unfit = []string{r.Move.To.ID}
			if !records.RetryAt(r, now).IsZero() {
				result.Unfit = append(result.Unfit, r.LastMove.Unfit...)
			}
		}
		r.Move = nil
		r.LastMove = result
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}
