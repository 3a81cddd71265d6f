package model

import "github.com/moby/moby/api/types/swarm"

// Resources are what a task reserves and may use, in processors and bytes. Zero means no reservation or limit.
type Resources struct {
	ReservedCPUs, CPULimit      float64
	ReservedMemory, MemoryLimit int64
}

func convertResources(r *swarm.ResourceRequirements) (out Resources) {
	if r != nil && r.Reservations != nil {
		out.ReservedCPUs, out.ReservedMemory = float64(r.Reservations.NanoCPUs)/nanoCPUs, r.Reservations.MemoryBytes
	}
	if r != nil && r.Limits != nil {
		out.CPULimit, out.MemoryLimit = float64(r.Limits.NanoCPUs)/nanoCPUs, r.Limits.MemoryBytes
	}
	return out
}
