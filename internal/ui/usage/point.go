package usage

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// API is the part of the Docker API that reports what a container uses.
type API interface {
	ContainerStats(context.Context, string, client.ContainerStatsOptions) (client.ContainerStatsResult, error)
}

// maxStats is the size of the largest answer that is read, in bytes.
const maxStats = 1 << 20

// reading is one answer of an engine.
type reading struct {
	at            time.Time     // by the engine's clock
	cpu           time.Duration // since the container's start; 0 if the engine does not count it
	memory, limit float64       // bytes; 0 if the engine does not count them
}

// read asks for the counters of a container. Without a previous sample, the engine does not wait for a second one.
func read(ctx context.Context, api API, id string) (reading, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer, err := api.ContainerStats(ctx, id, client.ContainerStatsOptions{Stream: false, IncludePreviousSample: false})
	if err != nil {
		return reading{}, err
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxStats)) // to its end, so that the connection is reused
	if err != nil {
		return reading{}, err
	}
	var stats container.StatsResponse
	if err := json.Unmarshal(body, &stats); err != nil {
		return reading{}, err
	}
	if stats.Read.IsZero() || stats.NumProcs > 0 { // only Windows has NumProcs, and counts in other units
		return reading{}, errors.New("the container is no running container of Linux")
	}
	m := stats.MemoryStats
	// Caches that the kernel can drop at any time are not used memory. The names are of cgroups 2 and 1.
	if cache := max(m.Stats["inactive_file"], m.Stats["total_inactive_file"]); cache < m.Usage {
		m.Usage -= cache
	}
	cpu := time.Duration(stats.CPUStats.CPUUsage.TotalUsage)
	return reading{at: stats.Read, cpu: cpu, memory: float64(m.Usage), limit: float64(m.Limit)}, nil
}

// cpusSince returns the mean number of busy processors. It is unknown for a new or restarted container.
func (r reading) cpusSince(before reading) (cpus float64, known bool) {
	if before.cpu == 0 || r.cpu < before.cpu || !r.at.After(before.at) {
		return 0, false
	}
	return float64(r.cpu-before.cpu) / float64(r.at.Sub(before.at)), true
}

// point is the sum over the containers of a subject in one round.
type point struct {
	from, to     time.Time
	containers   int // that run
	cpus, memory amount
}

// amount is the part of a point about one resource, in processors or bytes.
type amount struct {
	used     float64
	measured int // containers in used; if there are none, used is unknown
	reserved float64
	limit    float64 // 0 unless all containers have one; for a node, its capacity
}

// sum returns a point for each subject of the round with a measured container.
func (r round) sum(before, now map[string]reading) map[Subject]point {
	points := map[Subject]point{}
	for _, t := range r.selected {
		if _, ok := now[t.id]; !ok {
			continue
		}
		for _, s := range t.subjects() {
			if _, done := points[s]; !done && (r.subjects == nil || r.subjects[s]) {
				points[s] = r.inventory.pointOf(s, before, now)
			}
		}
	}
	return points
}

func (in *inventory) pointOf(s Subject, before, now map[string]reading) point {
	p := point{containers: len(in.members[s])}
	cpusLimited, memoryLimited := true, true
	for _, t := range in.members[s] {
		r := now[t.id]
		if cpus, known := r.cpusSince(before[t.id]); known {
			p.cpus.used += cpus
			p.cpus.measured++
		}
		if r.memory > 0 {
			p.memory.used += r.memory
			p.memory.measured++
		}
		memoryLimit := float64(t.resources.MemoryLimit)
		// Views lack the limits of containers that are no tasks. Without one, engines report the machine's memory.
		asksEngine := s.Kind == Container && memoryLimit == 0
		if n := in.nodes[t.node]; asksEngine && n != nil && r.limit < float64(n.Memory) {
			memoryLimit = r.limit
		}
		p.cpus.reserved += t.resources.ReservedCPUs
		p.memory.reserved += float64(t.resources.ReservedMemory)
		p.cpus.limit += t.resources.CPULimit
		p.memory.limit += memoryLimit
		cpusLimited, memoryLimited = cpusLimited && t.resources.CPULimit > 0, memoryLimited && memoryLimit > 0
	}
	if !cpusLimited {
		p.cpus.limit = 0
	}
	if !memoryLimited {
		p.memory.limit = 0
	}
	if n := in.nodes[s.ID]; s.Kind == Node {
		p.cpus.reserved, p.cpus.limit = n.ReservedCPUs, n.CPUs
		p.memory.reserved, p.memory.limit = float64(n.ReservedMemory), float64(n.Memory)
	}
	return p
}
