package reschedule

import (
	"cmp"
	"errors"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// engineSnapshot is the state of all engines during one pass.
type engineSnapshot struct {
	byID, byAddress map[string]*engine.Engine
	state           map[*engine.Engine]hostState
	down            bool // at least one engine does not answer
	unprobed        bool // at least one engine has not been probed yet
	// next is the time until an engine that does not answer counts as failed; 0 if there is
	// none.
	next time.Duration
}

// snapshot returns the state of all engines. It also records when an engine stopped answering.
func (s *Rescheduler) snapshot() *engineSnapshot {
	h := &engineSnapshot{byID: map[string]*engine.Engine{}, byAddress: s.cluster.ByAddress(), state: map[*engine.Engine]hostState{}}
	for _, e := range h.byAddress {
		st, left := s.hostState(e)
		h.state[e] = st
		if left > 0 && (h.next == 0 || left < h.next) {
			h.next = left
		}
		if st != hostAnswers {
			h.down = true
			if e.State() == engine.Pending && st == hostUnknown && !refused(e) {
				h.unprobed = true
			}
		}
		if id := e.Identity(); id != nil && (h.byID[id.ID] == nil || st == hostAnswers) {
			h.byID[id.ID] = e
		}
	}
	return h
}

// hostState returns the state of an engine for rescheduling. left is the time until it counts
// as failed if it continues not to answer, or 0 if it will not.
func (s *Rescheduler) hostState(e *engine.Engine) (_ hostState, left time.Duration) {
	status, addr := e.Status(), e.Address().String()
	s.mu.Lock()
	defer s.mu.Unlock()
	if status.State == engine.Healthy || status.State == engine.Maintenance {
		delete(s.downSince, addr)
		return hostAnswers, 0
	}
	since, known := s.downSince[addr]
	if !known {
		since = time.Now()
		s.downSince[addr] = since
	}
	after := cmp.Or(s.cfg.After, rescheduleAfter)
	switch status.State {
	case engine.Unhealthy:
	case engine.Pending:
		if refused(e) {
			return hostUnknown, 0
		}
		after *= neverMetFactor
	default:
		return hostUnknown, 0
	}
	if left := after - time.Since(since); left > 0 {
		return hostUnknown, left
	}
	return hostFailed, 0
}

// refused reports whether something answers at the address of a pending engine, but not as
// expected.
func refused(e *engine.Engine) bool {
	err := e.Status().Err
	var unreachable *engine.UnreachableError
	return err != nil && !errors.As(err, &unreachable)
}

// engineOf returns the engine of a record, or nil if it is not in the cluster, and its state.
func (h *engineSnapshot) engineOf(rec *ContainerRecord) (*engine.Engine, hostState) {
	if e := h.byID[rec.EngineID]; e != nil {
		return e, h.state[e]
	}
	e := h.byAddress[rec.EngineAddress]
	switch {
	case e == nil && rec.Lost:
		return nil, hostFailed
	case e == nil, e.Identity() != nil && e.Identity().ID != rec.EngineID:
		// Another engine has this address now, and it is unknown where this one is.
		return nil, hostUnknown
	}
	return e, h.state[e]
}

// containerOf returns the container of a record as its own engine lists it, or nil.
func (h *engineSnapshot) containerOf(rec *ContainerRecord) *engine.Container {
	if e := h.byID[rec.EngineID]; e != nil {
		return e.Container(rec.ID)
	}
	return nil
}
