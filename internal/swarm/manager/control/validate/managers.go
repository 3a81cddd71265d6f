package validate

import (
	"cmp"
	"iter"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tmpfs"
)

// Requirement is a feature, such as a label, that no manager may ignore.
type Requirement struct {
	feature, harm string
	isMet         func(extension.Capabilities) bool
}

// NewRequirements returns the requirements that spec adds to those of old, which is nil for a new service.
func NewRequirements(old, spec *swarmv1.ServiceSpec) (all []Requirement) {
	was := old.GetAnnotations()
	is := spec.GetAnnotations()
	if skeplabel.HasPublish(is) && !skeplabel.SamePublish(was, is) {
		all = append(all, Requirement{"the label " + skeplabel.Publish, "would open the ports on all addresses",
			func(can extension.Capabilities) bool { return can.Publish }})
	}
	if skeplabel.WantsReadSocket(spec.GetTask()) && !skeplabel.WantsReadSocket(old.GetTask()) {
		all = append(all, Requirement{"the label skep.socket=read", "could give tasks the full socket",
			func(can extension.Capabilities) bool { return can.ReadSocket }})
	}
	if skeplabel.FailsOver(is) && !skeplabel.FailsOver(was) {
		all = append(all, Requirement{"the label skep.failover=auto", "would prevent an automatic failover",
			func(can extension.Capabilities) bool { return can.Leases }})
	}
	if skeplabel.FailoverWaitOf(is) > 0 && skeplabel.FailoverWaitOf(was) == 0 {
		all = append(all, Requirement{"a duration in the label skep.failover", "would prevent an automatic failover",
			func(can extension.Capabilities) bool { return can.LeaseReports }})
	}
	if skeplabel.HasStop(is.GetLabels()) && !skeplabel.HasStop(was.GetLabels()) {
		all = append(all, Requirement{"the label " + skeplabel.Stop, "would run the service",
			func(can extension.Capabilities) bool { return can.Stop }})
	}
	if tmpfs.HasOwner(spec.GetTask()) && !tmpfs.HasOwner(old.GetTask()) {
		all = append(all, Requirement{"a tmpfs with uid or gid", "could start tasks without that owner",
			func(can extension.Capabilities) bool { return can.TmpfsOwner }})
	}
	return all
}

// ManagersMeet returns an error if one of the nodes is a manager, or is to become one, and does not meet a requirement.
func ManagersMeet(nodes iter.Seq[*swarmv1.Node], required []Requirement) error {
	for _, r := range required {
		for n := range nodes {
			manages := n.GetRole() == swarmv1.NodeRole_MANAGER || n.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER
			if manages && !r.isMet(extension.CapabilitiesOf(n.GetDescription())) {
				return status.Errorf(codes.FailedPrecondition, "node %s does not support %s, and as a manager %s: "+
					"upgrade skep there, or make it a worker", cmp.Or(n.GetDescription().GetHostname(), n.GetId()), r.feature, r.harm)
			}
		}
	}
	return nil
}
