package replacement

import (
	"cmp"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// PlanHandover returns the operation that StartHandover would store, or the reason why the store's state does not allow it.
// Each load must have its node.
func PlanHandover(v *store.View, h *localvolume.Handover) (*records.Operation, error) {
	op := &records.Operation{ID: h.ID, Kind: h.Kind, Phase: localvolume.Checking, Source: records.FromStaging{Handover: h}}
	stuck, err := stuckOnes(v, h)
	if err != nil {
		return nil, err
	}
	// The data may be half replaced already, so there is no way back for the new operation either.
	if len(stuck) > 0 {
		op.Phase = localvolume.Installing
	}
	for _, l := range h.Loads {
		for _, name := range l.Names {
			r := records.GetOrNew(v, name)
			if slices.Contains(op.Names(), name) {
				return nil, errdefs.ErrInvalidArgument.WithMessage("volume " + name + " is named twice")
			}
			r.Move = &localvolume.Move{ID: h.ID, Kind: h.Kind, To: l.Node, Phase: op.Phase}
			op.Records = append(op.Records, r)
		}
	}
	slices.SortFunc(op.Records, func(a, b *localvolume.Record) int { return cmp.Compare(a.Name, b.Name) })
	if err := Obstacle(v, op); err != nil {
		return nil, err
	}
	if h.AssumesStop {
		return op, nil
	}
	return op, checkOtherUsers(v, op, h)
}

// stuckOnes returns the operations that a handover takes the place of: those of its kind that have some of its data or
// stacks, and cannot finish. It returns an error if any other operation has.
func stuckOnes(v *store.View, h *localvolume.Handover) (stuck []*localvolume.Handover, _ error) {
	for _, other := range records.Operations(v) {
		common := slices.IndexFunc(other.Records, func(r *localvolume.Record) bool {
			return slices.ContainsFunc(h.Names(), func(name string) bool { return localvolume.Overlap(name, r.Name) })
		})
		staged, _ := other.Source.(records.FromStaging)
		former := cmp.Or(staged.Handover, &localvolume.Handover{})
		stack := slices.IndexFunc(former.Stacks, func(stack string) bool { return slices.Contains(h.Stacks, stack) })
		switch {
		case common < 0 && stack < 0:
		case former.Error != "" && covers(h, former):
			stuck = append(stuck, former)
		case common >= 0:
			return nil, records.CheckSettled(other.Records[common])
		default:
			return nil, records.Conflict("the stack %s is being restored; wait until that has ended", former.Stacks[stack])
		}
	}
	return stuck, nil
}

// covers reports whether a handover replaces all that a former one was to replace.
func covers(h, former *localvolume.Handover) bool {
	if former.Kind == localvolume.RestoreMove {
		return !slices.ContainsFunc(former.Stacks, func(stack string) bool { return !slices.Contains(h.Stacks, stack) })
	}
	return !slices.ContainsFunc(former.Names(), func(name string) bool { return !slices.Contains(h.Names(), name) })
}

// StartHandover records an import or a restore, which the leader then carries out. On error, it writes nothing.
func StartHandover(tx *store.Tx, h *localvolume.Handover, now time.Time) error {
	op, err := PlanHandover(tx.View, h)
	if err != nil {
		return err
	}
	stuck, err := stuckOnes(tx.View, h)
	if err != nil {
		return err
	}
	for _, former := range stuck {
		h.Held = append(h.Held, former.Held...)
		why := "another " + h.Kind.String() + " has taken its place"
		if err := endHandover(tx, records.OperationOf(tx.View, former.ID), former, why, now); err != nil {
			return err
		}
	}
	if op.Phase == localvolume.Installing {
		if err := hold(tx, h); err != nil {
			return err
		}
	}
	return put(tx, op)
}

// commitHandover makes the installed data of an import or a restore the current data.
func commitHandover(tx *store.Tx, op *records.Operation, h *localvolume.Handover, result Result, now time.Time) error {
	h.Older = result.Older
	if err := endHandover(tx, op, h, "", now); err != nil {
		return err
	}
	for _, l := range h.Loads {
		for _, name := range l.Names {
			if err := Use(tx, name, l.Node.ID, result.Found[name], now); err != nil {
				return err
			}
			// On another node too: until that has given the data a token, nothing else shows that the standby is from before.
			if err := outdateStandbys(tx, name, now); err != nil {
				return err
			}
			if err := SetStack(tx, name, l.Stack); err != nil {
				return err
			}
		}
	}
	return nil
}

// endHandover stores the result of a handover. why is empty after a success. The services that it holds stay so.
func endHandover(tx *store.Tx, op *records.Operation, h *localvolume.Handover, why string, now time.Time) error {
	if err := setMoves(tx, op.Records, nil); err != nil {
		return err
	}
	ended := *h
	ended.Ended = now
	ended.Error = why
	ended.Services = nil
	return records.PutJSON(tx, localvolume.HandoverKind, ended.ID, &ended)
}

// isBroken reports whether a handover has lost some of its moves. skep restore undoes them. The records then no
// longer keep tasks from the data, so the handover must not go on.
func isBroken(op *records.Operation, h *localvolume.Handover) bool {
	return !slices.Equal(op.Names(), h.Names())
}
