package records

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Operation is a move, a failover, an import or a restore that is in progress.
type Operation struct {
	ID    string
	Kind  localvolume.MoveKind
	Phase localvolume.MovePhase
	// Records is the data that gets replaced, sorted by name. Each has its target in its Move. A restore may have none.
	Records []*localvolume.Record
	Source  Source
}

// Source is where the data of an operation comes from: FromHome, FromStandby or FromStaging.
type Source interface {
	mayUndo(localvolume.MovePhase) bool
}

// FromHome is the source of a move that copies the current data.
type FromHome struct {
	// First is the first record. All others have its home and its Move.
	First    *localvolume.Record
	Home, To localvolume.Node
}

// FromStandby is the source of a failover, and of a move to the standby's node. The standby is a copy of FromHome.
type FromStandby struct {
	FromHome
	StandbyID string
}

// FromStaging is the source of an import or a restore, whose request has staged the data on the targets.
type FromStaging struct{ *localvolume.Handover }

// A move and a failover never change the home. An import and a restore may have, once they are installing.
func (FromHome) mayUndo(localvolume.MovePhase) bool { return true }

func (s FromStaging) mayUndo(phase localvolume.MovePhase) bool {
	return len(s.Loads) == 0 || phase != localvolume.Installing
}

// sourceOf returns the source of an operation, as far as its first record has it.
func sourceOf(first *localvolume.Record) Source {
	move := first.Move
	home := FromHome{First: first, Home: first.Node, To: move.To}
	switch {
	case move.Kind == localvolume.ImportMove, move.Kind == localvolume.RestoreMove:
		return FromStaging{&localvolume.Handover{ID: move.ID, Kind: move.Kind}}
	case move.Kind == localvolume.FailoverMove, move.Standby != "":
		return FromStandby{home, move.Standby}
	}
	return home
}

// Operations returns all operations in progress, sorted by ID. The caller may modify them.
func Operations(v *store.View) []*Operation {
	byID := map[string]*Operation{}
	for _, r := range withMoves(v) {
		if byID[r.Move.ID] == nil {
			byID[r.Move.ID] = &Operation{ID: r.Move.ID, Kind: r.Move.Kind, Phase: r.Move.Phase, Source: sourceOf(r)}
		}
		byID[r.Move.ID].Records = append(byID[r.Move.ID].Records, r)
	}
	for _, h := range Handovers(v) {
		if h.Ended.IsZero() {
			byID[h.ID] = cmp.Or(byID[h.ID], &Operation{ID: h.ID, Kind: h.Kind, Phase: h.Phase})
			byID[h.ID].Source = FromStaging{h}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *Operation) int { return cmp.Compare(a.ID, b.ID) })
}

// withMoves returns the records that have a move, sorted by name. It decodes few others, because a swarm may have thousands.
func withMoves(v *store.View) (found []*localvolume.Record) {
	for _, kind := range []string{localvolume.Kind, localvolume.DirectoryKind} {
		for resource := range v.Resources.ByKind(kind) {
			if !bytes.Contains(resource.GetPayload().GetValue(), []byte(`"move"`)) {
				continue
			}
			if r := localvolume.Decode(resource); r.Move != nil {
				found = append(found, r)
			}
		}
	}
	slices.SortFunc(found, func(a, b *localvolume.Record) int { return cmp.Compare(a.Name, b.Name) })
	return found
}

// OperationOf returns the operation with an ID, or nil if it has ended.
func OperationOf(v *store.View, id string) *Operation {
	for _, op := range Operations(v) {
		if op.ID == id {
			return op
		}
	}
	return nil
}

// Names returns the names of the operation's volumes, sorted.
func (op *Operation) Names() []string { return NamesOf(op.Records) }

// Outermost returns the records of the data that is copied. The other paths travel inside of these.
func (op *Operation) Outermost() []*localvolume.Record {
	names := op.Names()
	isInner := func(r *localvolume.Record) bool { return localvolume.Outermost(names, r.Name) != r.Name }
	return slices.DeleteFunc(slices.Clone(op.Records), isInner)
}

// MayUndo reports whether the current data is certainly whole, so that tasks can go on with it.
func (op *Operation) MayUndo() bool { return op.Source.mayUndo(op.Phase) }

// Handovers returns all handovers, also those that have ended. The caller may modify them.
func Handovers(v *store.View) []*localvolume.Handover {
	return listJSON[localvolume.Handover](v, localvolume.HandoverKind)
}

// HandoverOf returns the handover with an ID, or nil.
func HandoverOf(v *store.View, id string) *localvolume.Handover {
	for _, h := range Handovers(v) {
		if h.ID == id {
			return h
		}
	}
	return nil
}

// RestoreOf returns the restore of a stack that is in progress, or nil.
func RestoreOf(v *store.View, stack string) *localvolume.Handover {
	for _, h := range Handovers(v) {
		if h.Ended.IsZero() && slices.Contains(h.Stacks, stack) {
			return h
		}
	}
	return nil
}

// CheckSettled returns an error if a volume takes part in an operation.
func CheckSettled(r *localvolume.Record) error {
	if r.Move == nil {
		return nil
	}
	return Conflict("volume %s is %s; wait, or run skep volume move --cancel %[1]s", r.Name, r.Move.Activity())
}

// StuckRemedy says what a user can do about an import or a restore that cannot finish.
func StuckRemedy(h *localvolume.Handover) string {
	if slices.ContainsFunc(h.Stacks, skeplabel.IsTestStack) {
		return "mend the cause, and skep finishes and removes this test of a snapshot by itself"
	}
	again := "import the data again"
	if h.Kind == localvolume.RestoreMove {
		again = "run " + skeplabel.RestoreCommand(map[string]string{skeplabel.HeldLabel: h.Command}) + " again"
	}
	return fmt.Sprintf("mend the cause, and skep finishes it by itself; or %s; or let its services start on the data as it is, "+
		"of which a part may be replaced: skep volume move --cancel %s", again, cmp.Or(h.Names()...))
}
