package skeplabel

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// HeldLabel marks a service that a deploy has created, but not started yet. The service has its names and virtual IPs,
// and gets no task until an update removes the label. Only a new service can get it.
const HeldLabel = "skep-deploy.held"

// IsHeld reports whether a service has HeldLabel.
func IsHeld(spec *swarmv1.ServiceSpec) bool {
	return spec.GetAnnotations().GetLabels()[HeldLabel] != ""
}
