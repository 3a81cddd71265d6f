package virtualengine

import (
	"context"
	"path/filepath"
	"strconv"
	"time"

	"github.com/skep/skep/bench/httpcall"
)

// metricsSocket is the manager's socket for metrics and profiles, in the benchmark's directory.
const metricsSocket = "metrics.sock"

// profile records a profile of the manager while a part is measured, if -profiles is set. The
// returned function waits for the profile and writes it.
func (b *bench) profile(ctx context.Context, part string) func() error {
	if b.profiles == "" {
		return func() error { return nil }
	}
	seconds := max(1, int(b.duration/time.Second))
	done := make(chan error, 1)
	go func() { // ends with its single result, which the returned function reads
		metrics := httpcall.At("unix", filepath.Join(b.Dir, metricsSocket))
		done <- metrics.Save(ctx, "/debug/pprof/profile?seconds="+strconv.Itoa(seconds), filepath.Join(b.profiles, part+".pprof"))
	}()
	return func() error { return <-done }
}
