// Package copies measures the rounds of a standby beside rsync, and how long a move stops a service.
//
// It starts a lab of three machines. A task on one worker rewrites the same 1 % of its volume's blocks of 4 KiB every
// second, so all of them change between any two passes. The other worker gets the standby, through the leader. rsync
// --inplace makes the same two passes to a daemon there, directly and without encryption: one beside the writer, and a
// timed one while that is paused. A move's downtime lasts from the end of the old container to the start of the new one.
//
// The data is on the file system of the lab, and then on XFS in a loop device. It is in the page cache if it fits.
package copies

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// workload is the content of a volume, and what was measured with it.
type workload struct {
	key, name   string
	files, size int
	xfs         bool

	frozen, rsync, down, baselineDown []time.Duration
	sent                              []int64
	peak                              int // resident MiB of any daemon
}

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	var runs, gib, files int
	scenario.CountVar(flags, &runs, "runs", 3, "number of measurements")
	scenario.CountVar(flags, &gib, "size", 2, "number of large files, each of 1 GiB")
	scenario.CountVar(flags, &files, "files", 100_000, "number of small files")
	baseline := flags.String("baseline", "", "another skep `executable`, for the downtime of its moves")
	rows := flags.String("rows", "large,small,large-xfs,small-xfs", "the workloads to measure")
	onlyStandby := flags.Bool("only-standby", false, "leave out rsync and the moves, which need room for further copies")
	env.SkepFlag(flags)
	return func(ctx context.Context) error {
		table := figures.NewTable(os.Stdout, "", "freeze", "rsync's second pass", "sent / changed", "downtime of a move",
			"with the baseline", "peak MiB")
		large, small := fmt.Sprint(gib, " GiB"), fmt.Sprint(files, " files of 2 KiB")
		for _, w := range []*workload{
			{key: "large", name: large, files: gib, size: 1 << 30},
			{key: "small", name: small, files: files, size: 2 << 10},
			{key: "large-xfs", name: large + " on XFS", files: gib, size: 1 << 30, xfs: true},
			{key: "small-xfs", name: small + " on XFS", files: files, size: 2 << 10, xfs: true},
		} {
			if !slices.Contains(strings.Split(*rows, ","), w.key) {
				continue
			}
			if err := w.measure(ctx, *env, runs, *baseline, *onlyStandby); err != nil {
				return err
			}
			changed := float64(w.files) * float64(w.size) / changedShare
			table.Rowf("%s | %s | %s | %.1f | %s | %s | %d", w.name, seconds(w.frozen), seconds(w.rsync),
				float64(figures.Median(w.sent))/changed, seconds(w.down), seconds(w.baselineDown), w.peak)
		}
		return nil
	}
}

func seconds(times []time.Duration) string {
	if len(times) == 0 {
		return ""
	}
	return figures.Seconds(times, 2)
}

func (w *workload) measure(ctx context.Context, env scenario.Env, runs int, baseline string, onlyStandby bool) error {
	inLab := func(steps ...func(*trial, context.Context) error) error {
		cfg := labswarm.Config{Managers: 1, Workers: 2, Hello: true}
		return labswarm.Run(ctx, &env, cfg, func(ctx context.Context, s *labswarm.Swarm) error {
			t := &trial{workload: w, env: &env, swarm: s, runs: runs, source: s.Nodes[1], target: s.Nodes[2]}
			err := t.startWriter(ctx)
			for i := 0; i < len(steps) && err == nil; i++ {
				err = steps[i](t, ctx)
			}
			return err
		})
	}
	switch {
	case onlyStandby:
		return inLab((*trial).standby)
	case w.xfs: // moves are as on ext4
		return inLab((*trial).rsyncPasses, (*trial).standby)
	}
	err := inLab((*trial).rsyncPasses, (*trial).standby, func(t *trial, ctx context.Context) error { return t.moves(ctx, &w.down) })
	if err != nil || baseline == "" {
		return err
	}
	env.Skep = baseline
	return inLab(func(t *trial, ctx context.Context) error { return t.moves(ctx, &w.baselineDown) })
}
