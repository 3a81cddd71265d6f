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
	// Move is that of the first record. It has no target if a restore has no data.
	localvolume.Move
	// Records is sorted by name.
	Records []*localvolume.Record
	// Handover is set for an import and a restore.
	Handover *localvolume.Handover
}

// Operations returns all operations in progress, sorted by ID. The caller may modify them.
func Operations(v *store.View) []*Operation {
	byID := map[string]*Operation{}
	for _, r := range withMoves(v) {
		if byID[r.Move.ID] == nil {
			byID[r.Move.ID] = &Operation{Move: *r.Move}
		}
		byID[r.Move.ID].Records = append(byID[r.Move.ID].Records, r)
	}
	for _, h := range Handovers(v) {
		if !h.Ended.IsZero() {
			continue
		}
		if byID[h.ID] == nil {
			byID[h.ID] = &Operation{Move: localvolume.Move{ID: h.ID, Kind: h.Kind, Phase: h.Phase}}
		}
		byID[h.ID].Handover = h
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

// Home returns the node that has the current data of a move or a failover.
func (op *Operation) Home() localvolume.Node { return op.Records[0].Node }

// PartsOf returns what the node of a load replaces.
func (op *Operation) PartsOf(l localvolume.Load) (parts []localvolume.Part) {
	for _, r := range op.Outermost() {
		if slices.Contains(l.Names, r.Name) {
			setsAside := op.Kind == localvolume.RestoreMove || r.KnowsDataOn(l.Node.ID)
			parts = append(parts, localvolume.Part{Name: r.Name, From: r.Name, SetsAside: setsAside})
		}
	}
	return parts
}

// MayUndo reports whether the current data is certainly whole, so that tasks can go on with it. A move and a failover never
// change the home. An import and a restore may have, once they are installing.
func (op *Operation) MayUndo() bool {
	return op.Handover == nil || len(op.Handover.Loads) == 0 || op.Phase != localvolume.Installing
}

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
