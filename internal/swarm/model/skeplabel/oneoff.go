package skeplabel

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// The values of the label OneOffData. A one-off that writes to no data has none.
const (
	// DataShared means that tasks of the service may write to the data too.
	DataShared = "shared"
	// DataExclusive means that the tasks of the service wait until the one-off has ended.
	DataExclusive = "exclusive"
)

// OneOffOf returns the name of the service from which skep run has derived a job, or "" for other services.
func OneOffOf(service *swarmv1.Annotations) string { return service.GetLabels()[OneOff] }

// IsOneOff reports whether a service is a job of skep run.
func IsOneOff(s *swarmv1.Service) bool { return OneOffOf(s.GetSpec().GetAnnotations()) != "" }

// OneOffDataOf returns DataShared, DataExclusive or "".
func OneOffDataOf(service *swarmv1.Annotations) string { return service.GetLabels()[OneOffData] }
