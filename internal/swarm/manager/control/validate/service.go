package validate

import (
	"cmp"
	"math"
	"reflect"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// MaxTasks is the largest number of tasks of a service, so that a typing error does not fill
	// the memory of all managers.
	MaxTasks = 1_000_000
	// maxSpecSize is the largest size of a spec in bytes. A service is stored with two specs, the
	// current and the previous one.
	maxSpecSize = 512 << 10
)

// Service validates the spec of a service, except for its labels.
func Service(spec *swarmv1.ServiceSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if size := spec.SizeVT(); size > maxSpecSize {
		return invalid("the spec of a service can have at most %d KiB, but this one has %d: put files into configs", maxSpecSize>>10, size>>10)
	}
	if err := DNSName(spec.GetAnnotations().GetName()); err != nil {
		return err
	}
	if err := knownValues(spec.ProtoReflect()); err != nil {
		return err
	}
	return cmp.Or(
		task(spec.GetTask()),
		templates(spec),
		mode(spec),
		updateConfig("update", spec.GetUpdate()),
		updateConfig("rollback", spec.GetRollback()),
		endpoint(spec.GetEndpoint()),
	)
}

// ServiceUpdate checks that spec, which Service has accepted, can replace old.
func ServiceUpdate(old, spec *swarmv1.ServiceSpec) error {
	if old.GetAnnotations().GetName() != spec.GetAnnotations().GetName() {
		return status.Error(codes.Unimplemented, "renaming services is not supported")
	}
	if reflect.TypeOf(old.GetMode()) != reflect.TypeOf(spec.GetMode()) {
		return status.Error(codes.Unimplemented, "service mode change is not allowed")
	}
	if skeplabel.IsHeld(spec) && !skeplabel.IsHeld(old) && !skeplabel.IsRestoring(spec.GetAnnotations().GetLabels()) {
		return invalid("only a new service can get the label %s", skeplabel.HeldLabel)
	}
	return ServiceLabels(old, spec)
}

// ServiceLabels validates the labels that spec adds or changes. old is nil for a new service.
func ServiceLabels(old, spec *swarmv1.ServiceSpec) error {
	return asInvalid(skeplabel.CheckService(old, spec))
}

// Labels validates the labels that an update adds to a node or the swarm, or changes.
func Labels(on skeplabel.Object, old, updated *swarmv1.Annotations) error {
	return asInvalid(skeplabel.Check(on, old.GetLabels(), updated.GetLabels()))
}

func mode(spec *swarmv1.ServiceSpec) error {
	switch mode := spec.GetMode().(type) {
	case *swarmv1.ServiceSpec_Replicated:
		return count("replicas", mode.Replicated.GetReplicas())
	case *swarmv1.ServiceSpec_Global:
		return nil
	case *swarmv1.ServiceSpec_ReplicatedJob:
		return cmp.Or(
			count("concurrent tasks", mode.ReplicatedJob.GetMaxConcurrent()),
			count("completions", mode.ReplicatedJob.GetTotalCompletions()),
			noUpdateConfig(spec))
	case *swarmv1.ServiceSpec_GlobalJob:
		return noUpdateConfig(spec)
	}
	return invalid("Unrecognized service mode: it can be replicated, global, replicated job or global job")
}

func count(what string, n uint64) error {
	if n > math.MaxInt64 { // a client's -1
		return invalid("Number of %s must be non-negative", what)
	}
	if n > MaxTasks {
		return invalid("Number of %s must be at most %d", what, MaxTasks)
	}
	return nil
}

// noUpdateConfig returns an error if a job has an update configuration: jobs run again instead of
// being updated.
func noUpdateConfig(job *swarmv1.ServiceSpec) error {
	if job.GetUpdate() != nil {
		return invalid("Jobs may not have an update config")
	}
	if job.GetRollback() != nil {
		return invalid("Jobs may not have a rollback config")
	}
	return nil
}

// updateConfig validates the configuration of updates or rollbacks.
func updateConfig(what string, c *swarmv1.UpdateConfig) error {
	if c == nil {
		return nil
	}
	if ratio := c.GetMaxFailureRatio(); !(ratio >= 0 && ratio <= 1) { // also rejects NaN
		return invalid("TaskSpec: %s-maxfailureratio cannot be less than 0 or bigger than 1", what)
	}
	return cmp.Or(
		notNegative("TaskSpec: "+what+"-delay", c.GetDelay()),
		notNegative("TaskSpec: "+what+"-monitor", c.GetMonitor()))
}

func notNegative(what string, d *durationpb.Duration) error {
	if d.AsDuration() < 0 {
		return invalid("%s cannot be negative", what)
	}
	return nil
}

func endpoint(spec *swarmv1.EndpointSpec) error {
	type published struct {
		protocol swarmv1.PortConfig_Protocol
		port     uint32
	}
	taken := make(map[published]bool)
	for _, p := range spec.GetPorts() {
		if p.GetTargetPort() == 0 || max(p.GetTargetPort(), p.GetPublishedPort()) > math.MaxUint16 {
			return invalid("EndpointSpec: ports must be between 1 and 65535, but %d is to be published as %d", p.GetTargetPort(), p.GetPublishedPort())
		}
		if spec.GetMode() == swarmv1.EndpointSpec_DNSRR && p.GetPublishMode() == swarmv1.PortConfig_INGRESS {
			return invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
		}
		if p.GetPublishedPort() == 0 {
			continue // a free port will be chosen
		}
		key := published{p.GetProtocol(), p.GetPublishedPort()}
		if taken[key] {
			return invalid("EndpointSpec: duplicate published ports provided")
		}
		taken[key] = true
	}
	return nil
}

func asInvalid(err error) error {
	if err != nil {
		return invalid("%s", err)
	}
	return nil
}

// atLeastMilli validates a duration that engines round to milliseconds, where 0 means the default.
func atLeastMilli(what string, d *durationpb.Duration) error {
	if d := d.AsDuration(); d != 0 && d < time.Millisecond {
		return invalid("%s cannot be less than 1ms", what)
	}
	return nil
}
