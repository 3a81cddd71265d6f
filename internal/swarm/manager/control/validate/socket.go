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

// AddsReadSocket reports whether spec adds the label skep.socket=read. old is nil for a new service.
func AddsReadSocket(old, spec *swarmv1.ServiceSpec) bool {
	return skeplabel.WantsReadSocket(spec.GetTask()) && !skeplabel.WantsReadSocket(old.GetTask())
}

// ManagersSupportReadSocket returns an error if one of the nodes is a manager, or is to become one, and would
// ignore the label skep.socket=read.
func ManagersSupportReadSocket(nodes iter.Seq[*swarmv1.Node]) error {
	for n := range nodes {
		manages := n.GetRole() == swarmv1.NodeRole_MANAGER || n.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER
		if manages && !extension.CapabilitiesOf(n.GetDescription()).ReadSocket {
			return status.Errorf(codes.FailedPrecondition, "node %s does not support the label skep.socket=read, and "+
				"as a manager could give tasks the full socket: upgrade skep there, or make it a worker",
				cmp.Or(n.GetDescription().GetHostname(), n.GetId()))
		}
	}
	return nil
}
