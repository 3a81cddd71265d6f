package pages

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/wake"
)

// StatsAPI is the part of the Docker API that says what a container uses.
type StatsAPI interface {
	ContainerStats(ctx context.Context, id string, options client.ContainerStatsOptions) (client.ContainerStatsResult, error)
}

// usageSamples is how many samples a chart has. Engines send one each second.
const usageSamples = 120

// usage has what a container has used lately. It is only collected while its page is open.
type usage struct {
	changed wake.Broadcast // after each sample

	mu      sync.Mutex
	samples []sample // guarded by mu
}

type sample struct {
	CPUs          float64
	Memory, Limit int64
}

// follow collects samples until ctx is done, the container ends, or the API cannot reach it.
func (u *usage) follow(ctx context.Context, api StatsAPI, id string) {
	answer, err := api.ContainerStats(ctx, id, client.ContainerStatsOptions{Stream: true})
	if err != nil {
		return // a Docker Engine knows only its own containers: the page has no chart then
	}
	defer func() { _ = answer.Body.Close() }()
	var before container.StatsResponse
	for lines := json.NewDecoder(answer.Body); ; {
		var now container.StatsResponse
		if err := lines.Decode(&now); err != nil {
			return
		}
		if !before.Read.IsZero() && now.Read.After(before.Read) {
			u.add(sampleOf(&before, &now))
		}
		before = now
	}
}

func sampleOf(before, now *container.StatsResponse) sample {
	s := sample{Memory: int64(now.MemoryStats.Usage), Limit: int64(now.MemoryStats.Limit)}
	if a, b := before.CPUStats.CPUUsage.TotalUsage, now.CPUStats.CPUUsage.TotalUsage; b > a {
		s.CPUs = float64(b-a) / float64(now.Read.Sub(before.Read))
	}
	// Files that the kernel can drop from memory at any time are not used memory.
	for _, cache := range []string{"inactive_file", "total_inactive_file"} { // of cgroups 2 and 1
		if n := int64(now.MemoryStats.Stats[cache]); n > 0 && n < s.Memory {
			s.Memory -= n
			break
		}
	}
	return s
}

func (u *usage) add(s sample) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.samples = append(u.samples[max(0, len(u.samples)-usageSamples+1):], s)
	u.changed.Notify()
}

// usageCharts is what a page shows of a usage.
type usageCharts struct {
	sample                     // the last one
	CPUArea, MemoryArea string // points of polygons in images that are usageSamples wide and 20 high
}

// charts returns the charts, or nil without samples, and a channel that is closed when they change.
func (u *usage) charts() (*usageCharts, <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.samples) == 0 {
		return nil, u.changed.Next()
	}
	cpus, memory := make([]float64, 0, len(u.samples)), make([]float64, 0, len(u.samples))
	for _, s := range u.samples {
		cpus, memory = append(cpus, s.CPUs), append(memory, float64(s.Memory))
	}
	return &usageCharts{sample: u.samples[len(u.samples)-1], CPUArea: area(cpus, 0.1), MemoryArea: area(memory, 1<<20)}, u.changed.Next()
}

// area returns the polygon below values, the last of which is at the right. The highest one, or least if
// all are lower, reaches the top.
func area(values []float64, least float64) string {
	top := least
	for _, v := range values {
		top = max(top, v)
	}
	first := usageSamples - len(values)
	points := []string{fmt.Sprintf("%d,20", first)}
	for i, v := range values {
		points = append(points, fmt.Sprintf("%d,%.1f", first+i, 20-19*v/top))
	}
	return strings.Join(append(points, fmt.Sprintf("%d,20", usageSamples-1)), " ")
}
