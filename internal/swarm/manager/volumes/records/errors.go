package records

import (
	"fmt"

	"github.com/containerd/errdefs"
)

// Conflict returns an error for a request that the state of the data or of a node does not allow.
func Conflict(format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(format, args...))
}

// Unknown returns the error for a volume without a record.
func Unknown(volume string) error {
	return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("the swarm has no record of a volume %s: it records the local "+
		"volumes of replicated services and jobs; see skep volume ls", volume))
}
