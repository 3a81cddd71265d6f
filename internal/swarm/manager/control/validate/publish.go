package validate

import (
	"cmp"
	"iter"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// BindsPorts reports whether spec adds the label skep.publish or changes it. old is nil for a new service.
func BindsPorts(old, spec *swarmv1.ServiceSpec) bool {
	return skeplabel.HasPublish(spec.GetAnnotations()) &&
		!skeplabel.SamePublish(old.GetAnnotations(), spec.GetAnnotations())
}

// ManagersSupportPublish returns an error if one of the nodes is a manager, or is to become one, and would ignore
// the label skep.publish.
func ManagersSupportPublish(nodes iter.Seq[*swarmv1.Node]) error {
	for n := range nodes {
		manages := n.GetRole() == swarmv1.NodeRole_MANAGER || n.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER
		if manages && !extension.CapabilitiesOf(n.GetDescription()).Publish {
			return status.Errorf(codes.FailedPrecondition, "node %s does not support the label %s, and as a manager "+
				"would open the ports on all addresses: upgrade skep there, or make it a worker",
				cmp.Or(n.GetDescription().GetHostname(), n.GetId()), skeplabel.Publish)
		}
	}
	return nil
}
