// Package standby measures the standby of a busy PostgreSQL, beside btrfs send and rsync.
//
// The database has checksums, and only 16 MiB of buffers, so that changed pages reach its files steadily. It runs on one
// worker of a lab. The other worker gets the standby, through the leader. Each disk is a loop device with direct I/O.
//
// Short rounds of skep at 500 transactions a second age the files first. Then pgbench sends 100 a second, and the tools
// take turns. Each makes its rounds the same number of transactions apart, while the others rest. btrfs send and rsync
// write to a new disk of the home, without a network or encryption, and sync it.
//
// The rates are those of pgbench without a limit, on a new database for each kind of disk.
package standby

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
)

type options struct {
	env                             *scenario.Env
	mib, ageing, runs, transactions int
	fileSystem                      string
	rateTime                        time.Duration
	rsync                           bool
}

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	o := &options{env: env}
	scenario.CountVar(flags, &o.mib, "size", 1024, "`MiB` of tables and indexes; a run needs six times as much free disk")
	scenario.CountVar(flags, &o.ageing, "ageing", 30, "number of rounds before the measured ones")
	scenario.CountVar(flags, &o.runs, "runs", 3, "number of measured rounds of each tool")
	scenario.CountVar(flags, &o.transactions, "transactions", 1500, "number of transactions from one measured round to the next")
	flags.StringVar(&o.fileSystem, "fs", "btrfs", "the file system of the rounds: btrfs, ext4 or xfs")
	flags.DurationVar(&o.rateTime, "rate-time", 20*time.Second, "how long to measure each rate")
	flags.BoolVar(&o.rsync, "rsync", true, "measure rsync too")
	rates := flags.Bool("rates", false, "measure what Btrfs and a standby cost the database, instead of the rounds")
	env.SkepFlag(flags)
	return func(ctx context.Context) error {
		fmt.Printf("%s; load %s\n\n", process.Machine(), process.LoadAverage())
		if *rates {
			return o.measureRates(ctx)
		}
		return o.withDatabase(ctx, disk{o.fileSystem, true}, func(db *database) error { return db.measureRounds(ctx) })
	}
}
