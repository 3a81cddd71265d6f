package validate

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Node validates a new spec of a node.
func Node(spec *swarmv1.NodeSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if _, ok := swarmv1.NodeRole_name[int32(spec.GetDesiredRole())]; !ok {
		return invalid("a node can be a worker or a manager, but not %d", spec.GetDesiredRole())
	}
	if _, ok := swarmv1.NodeSpec_Availability_name[int32(spec.GetAvailability())]; !ok {
		return invalid("the availability of a node can be active, pause or drain, but not %d", spec.GetAvailability())
	}
	return nil
}
