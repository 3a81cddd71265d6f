package reschedule

import (
	"context"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// unknownEngineRetention is how long records are kept of engines that are not in the discovery.
const unknownEngineRetention = 24 * time.Hour

// forgetLocked deletes a record. The caller must hold s.mu.
func (s *Rescheduler) forgetLocked(id string) {
	delete(s.records, id)
	delete(s.toInspect, id)
	s.unsaved[id] = true
}

// forgetAbsent deletes the records of engines that have long been missing from the cluster. The
// caller must hold s.mu.
func (s *Rescheduler) forgetAbsent(h *engineSnapshot) {
	absent := map[string]time.Time{}
	for id, rec := range s.records {
		if e, host := h.engineOf(rec); e != nil || host != hostUnknown || h.byAddress[rec.EngineAddress] != nil {
			continue
		}
		since, known := s.absentSince[rec.EngineAddress]
		if !known {
			since = time.Now()
		}
		absent[rec.EngineAddress] = since
		if time.Since(since) > unknownEngineRetention {
			s.forgetLocked(id)
		}
	}
	s.absentSince = absent
}

// forgetRemoved deletes the records of containers that their engines no longer have. The caller must
// hold s.mu.
//
// Only the acting manager marks their predecessors: it may have removed a replacement itself, because
// the old engine is back, and other managers reach that engine a little later. They keep the record of a
// replacement for the time when they act, or they would move its predecessor again.
func (s *Rescheduler) forgetRemoved(h *engineSnapshot, acting bool) {
	for id, rec := range s.records {
		e, host := h.engineOf(rec)
		// An engine's inventory is cleared when it is disconnected, which may be later than the snapshot.
		if host != hostAnswers || e.Container(id) != nil || !e.Answers() {
			continue
		}
		switch {
		case !rec.seen && time.Since(rec.Created) <= state.ListingTimeout:
			if s.cluster.InSwarm() {
				s.toInspect[id] = true // the record may have arrived before the engine's event
			}
		case acting:
			s.forgetLocked(id)
			s.markPredecessorsRemoved(rec, h)
		case rec.Generation == 0 || (!s.cluster.InSwarm() && !s.hasUnreachablePredecessor(rec, h)):
			s.forgetLocked(id)
		}
	}
}

// hasUnreachablePredecessor reports whether a container has replaced one on an engine that does not answer. The caller
// must hold s.mu.
func (s *Rescheduler) hasUnreachablePredecessor(of *ContainerRecord, h *engineSnapshot) bool {
	for _, rec := range s.records {
		if isUnreachablePredecessor(rec, of, h) {
			return true
		}
	}
	return false
}

// markPredecessorsRemoved keeps the containers that a removed one has replaced from moving again. The
// caller must hold s.mu.
func (s *Rescheduler) markPredecessorsRemoved(removed *ContainerRecord, h *engineSnapshot) {
	if removed.Generation == 0 {
		return
	}
	for id, rec := range s.records {
		if isUnreachablePredecessor(rec, removed, h) {
			s.markRemoved(id, rec)
		}
	}
}

// retirePredecessorsOfStopped sets Removed on each unreachable container with a replacement that has run and stopped.
// The old container may still run, and would otherwise be kept when its engine returns. The caller must hold s.mu.
func (s *Rescheduler) retirePredecessorsOfStopped(h *engineSnapshot) {
	stopped := map[string]*ContainerRecord{}
	for _, rec := range s.records {
		if _, host := h.engineOf(rec); host == hostAnswers && rec.Generation > 0 && rec.Started && !rec.Running {
			stopped[rec.SwarmID] = rec
		}
	}
	for id, rec := range s.records {
		if of := stopped[rec.SwarmID]; of != nil && !rec.Removed && isUnreachablePredecessor(rec, of, h) {
			s.markRemoved(id, rec)
		}
	}
}

func (s *Rescheduler) markRemoved(id string, rec *ContainerRecord) {
	marked := *rec
	marked.Removed = true
	s.records[id], s.unsaved[id] = &marked, true
}

func isUnreachablePredecessor(rec, of *ContainerRecord, h *engineSnapshot) bool {
	_, host := h.engineOf(rec)
	return rec.SwarmID == of.SwarmID && rec.Generation < of.Generation && host != hostAnswers
}

// confirm asks an engine of a swarm for a recorded container that its inventory lacks. If it still
// does afterwards, the next pass deletes the record.
func (s *Rescheduler) confirm(ctx context.Context, e *engine.Engine, id string) {
	answered := s.cluster.Refresh(ctx, e, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.inspecting, id)
	if known := s.records[id]; known != nil && answered {
		rec := *known
		rec.seen = true
		s.records[id] = &rec
		s.Trigger()
	}
}
