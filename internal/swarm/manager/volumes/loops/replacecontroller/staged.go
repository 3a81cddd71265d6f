package replacecontroller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// stagedSource installs what the request of an import or a restore has staged on the targets. That data outlasts a restart of
// its node, and its installation can be repeated, so any leader can finish it.
type stagedSource struct {
	*operation
	handover *localvolume.Handover
}

// partsOf returns what the node of a load replaces.
func (s stagedSource) partsOf(l localvolume.Load) (parts []localvolume.Part) {
	for _, r := range s.Outermost() {
		if slices.Contains(l.Names, r.Name) {
			setsAside := s.Kind == localvolume.RestoreMove || r.KnowsDataOn(l.Node.ID)
			parts = append(parts, localvolume.Part{Name: r.Name, From: r.Name, SetsAside: setsAside})
		}
	}
	return parts
}

// stage only confirms that the nodes have the data.
func (s stagedSource) stage(ctx context.Context) error {
	for _, l := range s.handover.Loads {
		if err := s.Engines.CheckImport(ctx, l.Node.ID, s.ID, s.partsOf(l), true); err != nil {
			return err
		}
	}
	return nil
}

// complete is the last moment for a refusal that leaves the data whole, so it asks all nodes before any of them installs.
func (s stagedSource) complete(ctx context.Context, stopDeadline time.Time) error {
	if !s.MayUndo() {
		return nil
	}
	for _, l := range s.handover.Loads {
		check := func() error { return s.Engines.CheckImport(ctx, l.Node.ID, s.ID, s.partsOf(l), false) }
		if err := s.whenStopped(ctx, stopDeadline, l.Node, check); err != nil {
			return err
		}
	}
	return s.Services.CheckRestore(ctx, s.handover)
}

// note has nothing to enter: a repeated installation reports the same older copies.
func (stagedSource) note(*localvolume.Record) {}

func (s stagedSource) install(ctx context.Context) error {
	for _, l := range s.handover.Loads {
		older, err := s.Engines.CommitImport(ctx, l.Node.ID, s.ID, s.partsOf(l))
		if err != nil {
			return err
		}
		maps.Copy(s.result.Older, older)
		// The next node may fail for good, and a later leader would then not ask this one again.
		err = s.Store.Update(ctx, func(tx *store.Tx) error { return replacement.NoteOlderCopies(tx, s.ID, older, time.Now()) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (s stagedSource) discard(ctx context.Context) {
	for _, l := range s.handover.Loads {
		if err := s.Engines.DiscardImport(ctx, l.Node.ID, s.ID, s.partsOf(l)); err != nil {
			s.log.Debug("staged data was not removed", "err", err)
		}
	}
}
