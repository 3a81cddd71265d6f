package extension

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const prefixScaled = "scaled from "

// ScalingMessage returns the message with which the autoscaler records a change.
func ScalingMessage(from, to uint64, why string) string {
	return fmt.Sprintf("%s%d to %d replicas: %s", prefixScaled, from, to, why)
}

// ShownUpdateStatus returns the update status of a service for Docker's API, which has no other place for the
// autoscaler's last change. That change looks like a completed update, unless there is a real one.
func ShownUpdateStatus(s *swarmv1.Service) *swarmv1.UpdateStatus {
	status, scaling := s.GetUpdateStatus(), s.GetLastScaling()
	if scaling == nil {
		return status
	}
	if status == nil || isStoredScaling(status) {
		return &swarmv1.UpdateStatus{
			State: swarmv1.UpdateStatus_COMPLETED, Message: scaling.GetMessage(),
			StartedAt: scaling.GetAt(), CompletedAt: scaling.GetAt(),
		}
	}
	status = swarmv1.Shallow(status)
	status.Message += "; " + scaling.GetMessage()
	return status
}
