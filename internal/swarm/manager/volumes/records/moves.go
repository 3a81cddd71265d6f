package records

import (
	"time"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// MinRetryDelay is how long a failed move holds back automatic ones at first.
const MinRetryDelay = 30 * time.Second

// RetryDelay doubles with each further failure, up to 16 minutes. It is zero unless a plain move has failed, or a
// failover from a home that may be alive.
func RetryDelay(last *localvolume.MoveResult) time.Duration {
	if last.Error == "" || last.Kind != localvolume.PlainMove && last.Cause == localvolume.HomeLost {
		return 0
	}
	return MinRetryDelay << min(last.Retries, 5)
}

// RetryAt returns until when the last failed move of a volume holds back automatic ones. It is zero if none
// does now.
func RetryAt(r *localvolume.Record, now time.Time) time.Time {
	last := r.LastMove
	// A time far in the future is from a leader with a wrong clock.
	if last == nil || now.Sub(last.At).Abs() >= RetryDelay(last) {
		return time.Time{}
	}
	return last.At.Add(RetryDelay(last))
}
