package reschedule

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

const (
	// unconfirmedTTL is how long an unconfirmed create is remembered: an engine that hung
	// may carry it out when it resumes.
	unconfirmedTTL = time.Hour
	// maxUnconfirmed is the maximum number of unconfirmed creates; the oldest is dropped.
	maxUnconfirmed = 4096
)

// unconfirmedCreate is a create that an engine may have carried out although no response
// arrived. The client got an error or a container on another engine, so a container that
// appears here later is unused.
type unconfirmedCreate struct {
	swarmID string
	engine  *engine.Engine
	until   time.Time
}

// unconfirmedCreates lists the creates without a response, the oldest first. The caller must
// synchronize access.
type unconfirmedCreates struct {
	list []unconfirmedCreate
	// acknowledged are the IDs of containers that unconfirmed creates led to on other
	// engines after a retry, by swarm ID.
	acknowledged map[string]string
}

func (d *unconfirmedCreates) has(swarmID string) bool {
	return swarmID != "" && slices.ContainsFunc(d.list, func(one unconfirmedCreate) bool { return one.swarmID == swarmID })
}

func (d *unconfirmedCreates) any() bool { return len(d.list) > 0 }

func (d *unconfirmedCreates) add(one unconfirmedCreate) {
	d.list = append(d.list, one)
	if len(d.list) > maxUnconfirmed {
		d.drop(1)
	}
}

func (d *unconfirmedCreates) drop(n int) {
	d.list = slices.Delete(d.list, 0, n)
	for swarmID := range d.acknowledged {
		if !d.has(swarmID) {
			delete(d.acknowledged, swarmID)
		}
	}
}

func (d *unconfirmedCreates) acknowledge(swarmID, id string) {
	if !d.has(swarmID) {
		return
	}
	if d.acknowledged == nil {
		d.acknowledged = map[string]string{}
	}
	d.acknowledged[swarmID] = id
}

// unexpired returns the creates that have not expired and drops the others.
func (d *unconfirmedCreates) unexpired(now time.Time) []unconfirmedCreate {
	old := 0
	for old < len(d.list) && now.After(d.list[old].until) {
		old++
	}
	if old > 0 {
		d.drop(old)
	}
	return slices.Clone(d.list)
}

// isOutcomeUnknown reports whether a failed request may have been carried out, because it
// was sent or may have been.
func isOutcomeUnknown(err error) bool {
	var unreachable *engine.UnreachableError
	if !errors.As(err, &unreachable) {
		return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	}
	var op *net.OpError
	return !errors.As(err, &op) || op.Op != "dial"
}

// CreateFailed records a create that failed on an engine if it may have been carried
// out.
func (s *Rescheduler) CreateFailed(e *engine.Engine, swarmID string, err error) {
	if !isOutcomeUnknown(err) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubts.add(unconfirmedCreate{swarmID: swarmID, engine: e, until: time.Now().Add(unconfirmedTTL)})
	s.Trigger()
}

// removeUnconfirmed starts the removal of containers left by unconfirmed creates: those that
// have never run and were not returned to a client.
func (s *Rescheduler) removeUnconfirmed(ctx context.Context, work *sync.WaitGroup, h *engineSnapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	left := map[*engine.Engine]map[string]bool{}
	for _, one := range s.doubts.unexpired(now) {
		if left[one.engine] == nil {
			left[one.engine] = map[string]bool{}
		}
		left[one.engine][one.swarmID] = true
	}
	for _, e := range h.byAddress {
		swarmIDs := left[e]
		if swarmIDs == nil || h.state[e] != hostAnswers {
			continue
		}
		for _, ec := range e.Containers() {
			swarmID := state.SwarmIDOf(ec.Labels)
			if !swarmIDs[swarmID] || s.doubts.acknowledged[swarmID] == ec.ID || state.HasStarted(&ec.State) ||
				len(s.inProgress) >= maxConcurrentMoves || s.inProgress[swarmID] || now.Before(s.retry[ec.ID].due) {
				continue
			}
			s.inProgress[swarmID] = true
			work.Go(func() {
				err := s.removeUnused(ctx, e, ec.ID)
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.inProgress, swarmID)
				if err != nil {
					s.retry[ec.ID] = retryState{due: time.Now().Add(moveRetryMin)}
				} else {
					delete(s.retry, ec.ID)
				}
				s.Trigger()
			})
		}
	}
}
