package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

// row is one of the measured ways, with a value of each kind for each run.
type row struct {
	name        string
	start, stop func(context.Context) error // only start is measured; stop may be nil

	elapsed, skep, engines []float64 // seconds
	sends                  []float64
}

// counters only grow.
type counters struct {
	sent          int64   // bytes, by the holder
	skep, engines float64 // seconds of processor time
}

func (b *bench) measure(ctx context.Context, r *row) error {
	syscall.Sync() // the disk is not to be busy with the last measurement
	before, err := b.readCounters(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := r.start(ctx); err != nil {
		return err
	}
	r.elapsed = append(r.elapsed, time.Since(began).Seconds())
	after, err := b.readCounters(ctx)
	if err != nil {
		return err
	}
	r.skep = append(r.skep, after.skep-before.skep)
	r.engines = append(r.engines, after.engines-before.engines)
	r.sends = append(r.sends, float64(after.sent-before.sent)/float64(b.size))
	if r.stop == nil {
		return nil
	}
	return r.stop(ctx)
}

func (b *bench) readCounters(ctx context.Context) (c counters, _ error) {
	for i, m := range b.swarm.Lab.Machines() {
		skep, err := processorTime(b.swarm.Hosts[i])
		if err != nil {
			return c, err
		}
		engine, err := processorTime(m.Host())
		if err != nil {
			return c, err
		}
		c.skep, c.engines = c.skep+skep, c.engines+engine
	}
	const counter = "/sys/class/net/eth0/statistics/tx_bytes"
	out, err := b.swarm.Lab.Command(ctx, b.holder.Name, "cat", counter).Output()
	if err != nil {
		return c, fmt.Errorf("read %s: %w", counter, err)
	}
	c.sent, err = strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return c, err
}

// processorTime returns the seconds that the server at a DOCKER_HOST has used, with its children that have ended.
func processorTime(host string) (seconds float64, _ error) {
	pid, err := labtest.ServerOf(strings.TrimPrefix(host, "unix://"))
	if err != nil {
		return 0, err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	_, afterName, _ := strings.Cut(string(stat), ") ")
	const utime, cstime, ticksPerSecond = 11, 14, 100
	for _, field := range strings.Fields(afterName)[utime : cstime+1] {
		ticks, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return 0, err
		}
		seconds += ticks / ticksPerSecond
	}
	return seconds, nil
}

func (b *bench) print(rows []*row) {
	fmt.Printf("| %d MB to %d nodes | time | ratio | processor: skep | engines | sends by the holder |\n",
		b.megabytes, b.nodes)
	fmt.Println("|---|---|---|---|---|---|")
	for _, r := range rows {
		fmt.Printf("| %s | %.1f s (%.1f–%.1f) | %.2f | %.1f s | %.1f s | %.1f |\n",
			r.name, median(r.elapsed), slices.Min(r.elapsed), slices.Max(r.elapsed),
			median(r.elapsed)/median(rows[0].elapsed), median(r.skep), median(r.engines), slices.Max(r.sends))
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
