package extension

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file reads the statuses that earlier versions have stored.

// reasonInMessage returns the reason of an update that a version before 0.3.0 has begun.
func reasonInMessage(message string) swarmv1.UpdateStatus_Reason {
	switch {
	case strings.HasSuffix(message, suffixContent):
		return swarmv1.UpdateStatus_NEW_CONTENT
	case strings.HasPrefix(message, MessageRemainingNodes):
		return swarmv1.UpdateStatus_REMAINING_NODES
	}
	return swarmv1.UpdateStatus_NEW_SPEC
}

// isStoredScaling reports whether the status of an update is really a change of the autoscaler, which has its own field now.
func isStoredScaling(status *swarmv1.UpdateStatus) bool {
	return strings.HasPrefix(status.GetMessage(), prefixScaled)
}
