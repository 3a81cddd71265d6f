package convert

import (
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/types/known/wrapperspb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// resourcesOf returns a task's resource requirements. The limit of processes is one of
// them in the API, but is stored in the container spec.
func resourcesOf(t *swarmv1.TaskSpec) *api.ResourceRequirements {
	needs, pids := t.GetResources(), t.GetContainer().GetPidsLimit()
	if needs == nil && pids == 0 {
		return nil
	}
	out := &api.ResourceRequirements{}
	if l := needs.GetLimits(); l != nil || pids != 0 {
		out.Limits = &api.Limit{NanoCPUs: l.GetNanoCpus(), MemoryBytes: l.GetMemoryBytes(), Pids: pids}
	}
	if r := needs.GetReservations(); r != nil {
		out.Reservations = &api.Resources{NanoCPUs: r.GetNanoCpus(), MemoryBytes: r.GetMemoryBytes(), GenericResources: genericOf(r.GetGeneric())}
	}
	if s := needs.GetSwapBytes(); s != nil {
		out.SwapBytes = &s.Value
	}
	if s := needs.GetMemorySwappiness(); s != nil {
		out.MemorySwappiness = &s.Value
	}
	return out
}

func storedResources(r *specError, needs *api.ResourceRequirements) *swarmv1.ResourceRequirements {
	if needs == nil {
		return nil
	}
	out := &swarmv1.ResourceRequirements{}
	if l := needs.Limits; l != nil {
		out.Limits = &swarmv1.Resources{NanoCpus: l.NanoCPUs, MemoryBytes: l.MemoryBytes}
	}
	if s := needs.Reservations; s != nil {
		out.Reservations = &swarmv1.Resources{NanoCpus: s.NanoCPUs, MemoryBytes: s.MemoryBytes, Generic: storedGeneric(r, s.GenericResources)}
	}
	if s := needs.SwapBytes; s != nil {
		if out.GetLimits().GetMemoryBytes() == 0 {
			r.set("memory swap provided, but no memory-limit was set")
		}
		out.SwapBytes = wrapperspb.Int64(*s)
	}
	if s := needs.MemorySwappiness; s != nil {
		out.MemorySwappiness = wrapperspb.Int64(*s)
	}
	return out
}

func storedGeneric(r *specError, all []api.GenericResource) []*swarmv1.GenericResource {
	return convertAll(all, func(g api.GenericResource) *swarmv1.GenericResource {
		switch named, discrete := g.NamedResourceSpec, g.DiscreteResourceSpec; {
		case named != nil && discrete == nil:
			return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
				NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: named.Kind, Value: named.Value},
			}}
		case discrete != nil && named == nil:
			return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
				DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: discrete.Kind, Value: discrete.Value},
			}}
		}
		r.set("invalid generic resource: it is either named or an amount")
		return nil
	})
}
