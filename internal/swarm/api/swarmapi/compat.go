package swarmapi

import (
	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// checkClient refuses a spec from skep deploy 0.3.0, which would drop the labels that keep a service with its data. No
// client names its version, but only that one sets skeplabel.LinkedLabel. old is nil for a new service.
func checkClient(old, spec *swarmv1.ServiceSpec) error {
	linked := spec.GetAnnotations().GetLabels()[skeplabel.LinkedLabel]
	if linked == "" || linked == old.GetAnnotations().GetLabels()[skeplabel.LinkedLabel] {
		return nil
	}
	return errdefs.ErrFailedPrecondition.WithMessage("this skep deploy is older than " + compat.Previous + ": upgrade skep where you run it")
}
