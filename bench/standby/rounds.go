package standby

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
)

// comparison has the medians of the tools that were measured.
type comparison struct {
	*database
	table                  figures.Table
	skep, restarted, btrfs round
	size, peakMemory       int64
}

func (db *database) measureRounds(ctx context.Context) error {
	if err := db.age(ctx); err != nil {
		return err
	}
	if _, err := db.startLoad(100); err != nil {
		return err
	}
	c := &comparison{database: db}
	if err := db.scan(ctx, "du -sb volumes/data/_data/postgres/base", &c.size); err != nil {
		return err
	}
	c.table = figures.NewTable(os.Stdout, fmt.Sprintf("%.0f MiB on %s", process.MiB(c.size), db.fileSystem),
		"transactions", "freeze", "round", "MiB sent", "MiB read by skep", "MiB read from the disk")
	if err := c.measureSkep(ctx); err != nil {
		return err
	}
	if err := c.measureOthers(ctx); err != nil {
		return err
	}
	c.printSummary()
	return nil
}

func (c *comparison) measureSkep(ctx context.Context) error {
	tools := slices.Repeat([]tool{c.skepRound}, c.runs)
	rounds, err := c.series(ctx, append(tools, func(ctx context.Context) (round, error) {
		if err := c.recordMemory(); err != nil {
			return round{}, err
		}
		return c.restartedRound(ctx)
	}))
	if err != nil {
		return err
	}
	c.skep = c.printRow("skep", rounds[:c.runs])
	c.restarted = c.printRow("skep, after its restart", rounds[c.runs:])
	return c.recordMemory()
}

func (c *comparison) recordMemory() error {
	for _, n := range c.swarm.Nodes {
		usage, err := labswarm.Usage(n.API)
		if err != nil {
			return err
		}
		c.peakMemory = max(c.peakMemory, usage.PeakMemory)
	}
	return nil
}

func (c *comparison) measureOthers(ctx context.Context) error {
	measure := func(name, script string) (round, error) {
		makeRound := c.scripted(script)
		if _, err := makeRound(ctx); err != nil { // the full copy
			return round{}, err
		}
		rounds, err := c.series(ctx, slices.Repeat([]tool{makeRound}, c.runs))
		if err != nil {
			return round{}, err
		}
		return c.printRow(name, rounds), nil
	}
	err := c.mount(ctx, c.home, disk{c.fileSystem, true}, "others")
	if err != nil {
		return err
	}
	if c.fileSystem == "btrfs" {
		c.btrfs, err = measure("btrfs send", btrfsScript)
		if err != nil {
			return err
		}
	}
	if c.rsync {
		_, err = measure("rsync", rsyncScript)
	}
	return err
}

// series lets the first tool catch up, and then makes a round with each. It begins with a checkpoint, because the size
// of a transaction in the log depends on the time since the last one.
func (c *comparison) series(ctx context.Context, tools []tool) (rounds []round, err error) {
	if err := c.checkpoint(ctx); err != nil {
		return nil, err
	}
	previous, err := c.awaitTransaction(ctx, 0)
	if err != nil {
		return nil, err
	}
	if _, err := tools[0](ctx); err != nil {
		return nil, err
	}
	for _, makeRound := range tools {
		newest, err := c.awaitTransaction(ctx, previous+c.transactions)
		if err != nil {
			return nil, err
		}
		r, err := makeRound(ctx)
		if err != nil {
			return nil, err
		}
		r.transactions = newest - previous
		previous = newest
		rounds = append(rounds, r)
	}
	return rounds, nil
}

// printRow prints the figures of some rounds, and returns their medians.
func (c *comparison) printRow(name string, rounds []round) round {
	frozen := column(rounds, func(r round) time.Duration { return r.frozen })
	took := column(rounds, func(r round) time.Duration { return r.took })
	median := round{
		transactions: figures.Median(column(rounds, func(r round) int { return r.transactions })),
		frozen:       figures.Median(frozen),
		took:         figures.Median(took),
		sent:         figures.Median(column(rounds, func(r round) int64 { return r.sent })),
		read:         figures.Median(column(rounds, func(r round) int64 { return r.read })),
		diskRead:     figures.Median(column(rounds, func(r round) int64 { return r.diskRead })),
	}
	read := ""
	if median.read > 0 {
		read = fmt.Sprintf("%.1f", process.MiB(median.read))
	}
	c.table.Rowf("%s | %d | %s | %s | %.1f | %s | %.1f", name, median.transactions, figures.Seconds(frozen, 3),
		figures.Seconds(took, 2), process.MiB(median.sent), read, process.MiB(median.diskRead))
	return median
}

func column[T any](rounds []round, field func(round) T) (values []T) {
	for _, r := range rounds {
		values = append(values, field(r))
	}
	return values
}

func (c *comparison) printSummary() {
	fmt.Println()
	table := figures.NewTable(os.Stdout, "skep", "")
	table.Rowf("freeze | %d ms", c.skep.frozen.Milliseconds())
	if c.btrfs != (round{}) {
		changed := float64(c.btrfs.sent)
		table.Rowf("bytes read, against the stream of btrfs send | %.1f times; from the disk %.1f times",
			float64(c.skep.read)/changed, float64(c.skep.diskRead)/changed)
		table.Rowf("time of a round, against btrfs send | %.2f times", c.skep.took.Seconds()/c.btrfs.took.Seconds())
	}
	table.Rowf("bytes sent after a restart, beyond a usual round | %.2f %% of the data",
		100*float64(c.restarted.sent-c.skep.sent)/float64(c.size))
	table.Rowf("peak memory on any node | %.0f MiB", process.MiB(c.peakMemory))
}
