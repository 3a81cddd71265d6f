package state

import (
	"github.com/skep/skep/internal/docker/engine"
)

const (
	NanoCPU = 1_000_000_000
	// SharesPerCPU is the kernel's default CPU weight of a container; it counts as one
	// processor.
	SharesPerCPU = 1024
	// minShares is the lowest value that the kernel accepts; maxShares is above the highest.
	minShares, maxShares = 2, 1 << 20
)

// CPUShares selects the meaning of CPU shares. If false, they are a weight of which 1024
// count as one processor. If true, users give a number of processors, as in standalone
// Docker Swarm: the engine is sent 1024 times the fraction of its processors that this
// number is.
type CPUShares bool

// Shares returns the meaning of CPU shares in this cluster.
func (c *Cluster) Shares() CPUShares { return CPUShares(c.Config.StandaloneSwarm) }

// Requested returns the nano-CPUs that a user requests: the CPU limit, or else the shares.
func (s CPUShares) Requested(h *engine.HostConfig) int64 {
	perCPU := int64(SharesPerCPU)
	if s {
		perCPU = 1
	}
	return reservedCPU(h, perCPU)
}

// reserved returns the nano-CPUs that a container reserves on an engine with the given
// number of processors.
func (s CPUShares) reserved(h *engine.HostConfig, processors int) int64 {
	if !s || h.NanoCpus > 0 {
		return reservedCPU(h, SharesPerCPU)
	}
	return s.FromEngine(h.CpuShares, processors) * NanoCPU
}

func reservedCPU(h *engine.HostConfig, sharesPerCPU int64) int64 {
	if h.NanoCpus > 0 {
		return h.NanoCpus
	}
	return min(max(h.CpuShares, 0), maxShares) * NanoCPU / sharesPerCPU
}

// ToEngine converts a user's CPU shares to those sent to an engine with the given number of
// processors.
func (s CPUShares) ToEngine(given int64, processors int) int64 {
	if !s || given <= 0 || processors <= 0 {
		return given
	}
	n := int64(processors)
	return max(minShares, (min(given, maxShares)*SharesPerCPU+n-1)/n)
}

// FromEngine is the inverse of ToEngine; it returns a whole number of processors.
func (s CPUShares) FromEngine(sent int64, processors int) int64 {
	if !s {
		return sent
	}
	return min(max(sent, 0), maxShares) * int64(processors) / SharesPerCPU
}
