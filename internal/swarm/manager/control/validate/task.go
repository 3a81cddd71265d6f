package validate

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/template"
)

// Smaller limits are rejected: no program runs with them.
const (
	minNanoCPUs = 1e6
	minMemory   = 4 << 20
)

func task(spec *swarmv1.TaskSpec) error {
	return cmp.Or(
		runtime(spec),
		limits(spec.GetResources().GetLimits()),
		reservations(spec.GetResources().GetReservations()),
		notNegative("TaskSpec: restart-delay", spec.GetRestart().GetDelay()),
		notNegative("TaskSpec: restart-window", spec.GetRestart().GetWindow()),
		constraints(spec.GetPlacement().GetConstraints()),
	)
}

func runtime(spec *swarmv1.TaskSpec) error {
	switch runtime := spec.GetRuntime().(type) {
	case *swarmv1.TaskSpec_Container:
		return container(runtime.Container)
	case *swarmv1.TaskSpec_Generic:
		return genericRuntime(runtime.Generic)
	case *swarmv1.TaskSpec_Attachment:
		return status.Error(codes.Unimplemented, "RuntimeSpec: unimplemented runtime in service spec: use docker run --network to attach a container to a network")
	}
	return invalid("TaskSpec: missing runtime")
}

// genericRuntime validates a runtime that only the nodes know, such as that of plugins.
func genericRuntime(spec *swarmv1.GenericRuntimeSpec) error {
	switch kind := spec.GetKind(); {
	case len(kind) < 3:
		return invalid("Generic runtime: Invalid name %q: it must have at least 3 characters", kind)
	case kind == "container", kind == "attachment":
		return invalid("Generic runtime: %q is a reserved name", kind)
	}
	if spec.GetPayload().GetTypeUrl() == "" {
		return invalid("Generic runtime is missing payload type")
	}
	if len(spec.GetPayload().GetValue()) == 0 {
		return invalid("Generic runtime has an empty payload")
	}
	return nil
}

func limits(r *swarmv1.Resources) error {
	if len(r.GetGeneric()) > 0 {
		return invalid("generic resources can be reserved, but not limited")
	}
	return amounts(r)
}

func reservations(r *swarmv1.Resources) error {
	// By kind: the named resources, or an empty name for an amount.
	reserved := make(map[string][]string)
	for _, g := range r.GetGeneric() {
		named, amount := g.GetNamedResourceSpec(), g.GetDiscreteResourceSpec()
		kind, name := cmp.Or(named.GetKind(), amount.GetKind()), named.GetValue()
		before := reserved[strings.ToLower(kind)]
		switch {
		case kind == "":
			return invalid("invalid generic resource: its kind must be provided")
		case named != nil && name == "":
			return invalid("invalid generic resource %s: its name must be provided", kind)
		case named == nil && amount.GetValue() <= 0:
			return invalid("invalid generic resource %s=%d: Must be at least 1", kind, amount.GetValue())
		case slices.Contains(before, name):
			return invalid("invalid generic resource %s: it is reserved twice", kind)
		case len(before) > 0 && (name == "" || before[0] == ""):
			return invalid("invalid generic resource %s: reserve it either by name or by number", kind)
		}
		reserved[strings.ToLower(kind)] = append(before, name)
	}
	return amounts(r)
}

func amounts(r *swarmv1.Resources) error {
	if cpu := r.GetNanoCpus(); cpu != 0 && cpu < minNanoCPUs {
		return invalid("invalid cpu value %g: Must be at least %g", float64(cpu)/1e9, minNanoCPUs/1e9)
	}
	if memory := r.GetMemoryBytes(); memory != 0 && memory < minMemory {
		return invalid("invalid memory value %d: Must be at least 4MiB", memory)
	}
	return nil
}

func constraints(expressions []string) error {
	if _, err := constraint.Parse(expressions); err != nil {
		return invalid("%s", err)
	}
	return nil
}

func templates(spec *swarmv1.ServiceSpec) error {
	if err := template.Check(spec.GetTask(), spec.GetAnnotations()); err != nil {
		return invalid("%s", err)
	}
	return nil
}
