package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
)

// row is one of the measured ways, with a value of each kind for each run.
type row struct {
	name        string
	start, stop func(context.Context) error // only start is measured; stop may be nil

	elapsed       []time.Duration
	skep, engines []float64 // seconds
	sends         []float64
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
	r.elapsed = append(r.elapsed, time.Since(began))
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
	for _, n := range b.swarm.Nodes {
		skep, skepErr := labswarm.Usage(n.API)
		engine, engineErr := labswarm.Usage(n.Engine)
		if err := errors.Join(skepErr, engineErr); err != nil {
			return c, err
		}
		c.skep += (skep.Processor + skep.Children).Seconds()
		c.engines += (engine.Processor + engine.Children).Seconds()
	}
	const counter = "/sys/class/net/eth0/statistics/tx_bytes"
	out, err := b.swarm.Lab.Command(ctx, b.holder.Name, "cat", counter).Output()
	if err != nil {
		return c, fmt.Errorf("read %s: %w", counter, err)
	}
	c.sent, err = strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return c, err
}

func (b *bench) print(rows []*row) {
	table := figures.NewTable(os.Stdout, fmt.Sprintf("%d MB to %d nodes", b.megabytes, b.nodes),
		"time", "ratio", "processor: skep", "engines", "sends by the holder")
	for _, r := range rows {
		ratio := figures.Median(r.elapsed).Seconds() / figures.Median(rows[0].elapsed).Seconds()
		table.Rowf("%s | %s | %.2f | %.1f s | %.1f s | %.1f", r.name, figures.Seconds(r.elapsed, 1), ratio,
			figures.Median(r.skep), figures.Median(r.engines), slices.Max(r.sends))
	}
}
