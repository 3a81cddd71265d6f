package localvolume

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// HomeStack returns the stack that the data of a mount of s shares its home with. It returns "" for data that stands
// apart: that of a service outside of stacks, with the label skep.data=spread or with the policy leave, and data that
// each of several replicas has for itself.
func HomeStack(s *swarmv1.Service, m Mount) string {
	service := s.GetSpec().GetAnnotations()
	optsOut := skeplabel.SpreadsData(service) || skeplabel.VolumePolicyOf(service) == skeplabel.VolumeLeave
	isPerReplica := m.PerSlot && !HasOneReplica(s)
	if !m.NeedsHome || optsOut || isPerReplica {
		return ""
	}
	return service.GetLabels()[swarmv1.LabelStack]
}

// Overlap reports whether two names are the same, or one is a directory that contains the other.
func Overlap(a, b string) bool {
	return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/")
}
