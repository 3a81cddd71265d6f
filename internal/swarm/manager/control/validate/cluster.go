package validate

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ClusterName is the name of a swarm's only cluster object.
const ClusterName = "default"

// MinCertExpiry is the shortest validity of node certificates: shorter ones would be renewed all
// the time.
const MinCertExpiry = time.Hour

// ClusterUpdate validates a new spec of the cluster, except for the certificate authority.
func ClusterUpdate(spec *swarmv1.ClusterSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if spec.GetAnnotations().GetName() != ClusterName {
		return invalid("modification of cluster name is not allowed")
	}
	if expiry := spec.GetCaConfig().GetNodeCertExpiry(); expiry != nil {
		if err := duration("certificate expiry time", expiry); err != nil {
			return err
		}
		if expiry.AsDuration() < MinCertExpiry {
			return invalid("minimum certificate expiry time is: %s", MinCertExpiry)
		}
	}
	if period := spec.GetDispatcher().GetHeartbeatPeriod(); period != nil {
		if err := duration("heartbeat period", period); err != nil {
			return err
		}
		if period.AsDuration() < 0 {
			return invalid("heartbeat period cannot be negative")
		}
	}
	for _, policy := range spec.GetAcceptancePolicy().GetPolicies() {
		if secret := policy.GetSecret(); secret != nil && !strings.EqualFold(secret.GetAlg(), "bcrypt") {
			return invalid("the secret of an acceptance policy must be hashed with bcrypt, not %q", secret.GetAlg())
		}
	}
	return nil
}

// duration returns an error for an invalid duration, such as one whose nanoseconds and seconds have
// different signs.
func duration(what string, d *durationpb.Duration) error {
	if err := d.CheckValid(); err != nil {
		return invalid("%s: %s", what, err)
	}
	return nil
}
