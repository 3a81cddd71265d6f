package containers

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// Usage returns the processor time that a container has used since its start, and its memory without
// caches, in bytes. It asks the engine at an address, which is empty if unknown.
func (cs *Containers) Usage(ctx context.Context, address, container string) (cpu time.Duration, memory int64, err error) {
	e := cs.cluster.ByAddress()[address]
	if e == nil || !e.Answers() {
		return 0, 0, state.Errorf(errdefs.ErrUnavailable, "the engine at %q does not answer", address)
	}
	var stats struct {
		CPU struct {
			Usage struct {
				Total int64 `json:"total_usage"`
			} `json:"cpu_usage"`
		} `json:"cpu_stats"`
		Memory struct {
			Usage int64
			Stats struct {
				Inactive      int64 `json:"inactive_file"`
				TotalInactive int64 `json:"total_inactive_file"` // with version 1 of cgroups
			}
		} `json:"memory_stats"`
	}
	query := url.Values{"stream": {"0"}, "one-shot": {"1"}}
	if err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + url.PathEscape(container) + "/stats", Query: query}, nil, &stats); err != nil {
		return 0, 0, err
	}
	return time.Duration(stats.CPU.Usage.Total), stats.Memory.Usage - max(stats.Memory.Stats.Inactive, stats.Memory.Stats.TotalInactive), nil
}
