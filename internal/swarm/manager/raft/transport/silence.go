package transport

import (
	"sync"
	"time"
)

// watchdog detects that requests get no response.
type watchdog struct {
	limit time.Duration

	mu      sync.Mutex // guards the fields below
	pending int        // requests without a response
	timer   *time.Timer
}

// newWatchdog calls onTimeout when requests are pending and none got a response for limit.
func newWatchdog(limit time.Duration, onTimeout func()) *watchdog {
	s := &watchdog{limit: limit, timer: time.AfterFunc(limit, onTimeout)}
	s.timer.Stop()
	return s
}

func (s *watchdog) requestSent() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending++; s.pending == 1 {
		s.timer.Reset(s.limit)
	}
}

// responseReceived may be called for more responses than there were requests.
func (s *watchdog) responseReceived() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending = max(s.pending-1, 0); s.pending > 0 {
		s.timer.Reset(s.limit)
	} else {
		s.timer.Stop()
	}
}

func (s *watchdog) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
}
