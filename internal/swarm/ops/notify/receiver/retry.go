package receiver

import (
	"errors"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// The pause after a failure doubles from firstPause to maxPause.
	firstPause = 15 * time.Second
	maxPause   = 15 * time.Minute
	// maxHeartbeatPause is shorter, so that a brief outage does not become a silence that raises an alarm.
	maxHeartbeatPause = time.Minute
	// maxRetryAfter limits the pause that a server can ask for.
	maxRetryAfter = time.Hour
	// maxFailures ends the count of failures. The pause has reached its limit before that.
	maxFailures = 10
)

// Retry schedules the attempt after a failure. It is stored, so a new leader keeps the pace. The zero value is due.
type Retry struct {
	Failures int
	Due      time.Time
}

// isDue reports whether the pause is over. A time beyond the longest pause comes from a wrong clock, and is ignored.
func (r Retry) isDue(now time.Time) bool {
	return !now.Before(r.Due) || r.Due.Sub(now) > maxRetryAfter
}

// after returns the schedule after one more failure.
func (r Retry) after(err error, limit time.Duration, now time.Time) Retry {
	failures := min(r.Failures+1, maxFailures)
	pauses := backoff.Backoff{Min: firstPause, Max: limit}
	var pause time.Duration
	for range failures {
		pause = pauses.Next()
	}
	if status, ok := errors.AsType[*StatusError](err); ok {
		pause = max(pause, min(status.RetryAfter, maxRetryAfter))
	}
	return Retry{Failures: failures, Due: now.Add(pause)}
}
