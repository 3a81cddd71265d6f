package skeplabel

import (
	"maps"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// HasStop reports whether a user has stopped the service with these labels.
func HasStop(labels map[string]string) bool { return labels[Stop] == "true" }

// IsStopped reports whether a user has stopped a service, which may be nil.
func IsStopped(s *swarmv1.Service) bool { return HasStop(s.GetSpec().GetAnnotations().GetLabels()) }

// WithoutStop returns a spec that lacks the label Stop. It does not modify its argument.
func WithoutStop(spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	if _, isSet := spec.GetAnnotations().GetLabels()[Stop]; !isSet {
		return spec
	}
	spec = swarmv1.Shallow(spec)
	spec.Annotations = swarmv1.Shallow(spec.GetAnnotations())
	spec.Annotations.Labels = maps.Clone(spec.GetAnnotations().GetLabels())
	delete(spec.Annotations.Labels, Stop)
	return spec
}
