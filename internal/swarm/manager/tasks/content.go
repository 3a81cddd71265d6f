package tasks

import (
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// contentChanged ends the status message of updates that replace tasks because a config or secret has
// got new content. It is stored, so it must not change.
const contentChanged = " has changed"

// ContentMessage returns the message of such an update.
func ContentMessage(kind, name string) string { return kind + " " + name + contentChanged }

// ContentUpdate returns when such an update of a service began, and false if there is none.
func ContentUpdate(s *swarmv1.Service) (since time.Time, ok bool) {
	u := s.GetUpdateStatus()
	return u.GetStartedAt().AsTime(), u.GetState() == swarmv1.UpdateStatus_UPDATING && strings.HasSuffix(u.GetMessage(), contentChanged)
}
