package store

import "github.com/containerd/errdefs"

// Clients of the Control API match some of these texts, which are SwarmKit's.
var (
	ErrExist            error = &kindError{"object already exists", errdefs.ErrAlreadyExists}
	ErrNotExist         error = &kindError{"object does not exist", errdefs.ErrNotFound}
	ErrNameConflict     error = &kindError{"name conflicts with an existing object", errdefs.ErrAlreadyExists}
	ErrSequenceConflict error = &kindError{"update out of sequence", errdefs.ErrConflict}

	// ErrNotLeader is returned if the change was certainly not made.
	ErrNotLeader error = &kindError{"this manager is not the leader of the swarm: nothing was changed, ask the leader", errdefs.ErrUnavailable}
	// ErrLeadershipLost is returned if the change may or may not have been made.
	ErrLeadershipLost error = &kindError{"this manager lost the leadership before the change was committed: check whether it was made before you retry", errdefs.ErrUnavailable}
	// ErrTooLarge is returned for transactions of more than [MaxTransaction] bytes.
	ErrTooLarge error = &kindError{"transaction exceeds 1.5 MiB: split it into several", errdefs.ErrInvalidArgument}

	// ErrLagged is returned by a watch that has fallen too far behind, or whose store was restored
	// from a snapshot. The caller must take a new view and watch.
	ErrLagged error = &kindError{"the watch has missed changes: read the state again", errdefs.ErrOutOfRange}
	// ErrCompacted is returned if the changes since a version are no longer available.
	ErrCompacted error = &kindError{"changes since that version are no longer available: read the state again", errdefs.ErrOutOfRange}

	errFinished = &kindError{"transaction used after its function returned", errdefs.ErrInternal}
)

// kindError is an error with a text of its own and the kind of kind.
type kindError struct {
	text string
	kind error
}

func (f *kindError) Error() string { return f.text }
func (f *kindError) Unwrap() error { return f.kind }
