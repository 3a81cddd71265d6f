// Package recovery measures PostgreSQL with standby: 1s and failover: 15s, beside examples/patroni.
//
// Three managers each keep their engine's directory on a loop device with direct I/O. PostgreSQL has its default settings, and
// takes 100 transactions a second from pgbench. A second client inserts ten rows a second through a published port, waits a
// second for each, and tries the next machine after a failure. An outage is the longest time in which it gets no acknowledgement.
//
// The latencies come from periods of equal length, in turn with and without syncs. A power cut hits the machine with the
// primary database, and keeps the page cache. A planned switch is a drain of that machine, while each processor has two busy
// loops to run.
package recovery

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
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/test/programs"
)

type bench struct {
	*labswarm.Swarm
	env        *scenario.Env
	mib, runs  int
	fileSystem string
	period     time.Duration
	rows       []string
	postgres   string // the directory of its programs
	table      figures.Table
}

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{env: env}
	scenario.CountVar(flags, &b.mib, "size", 1024, "`MiB` of tables and indexes")
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of runs of each row")
	flags.StringVar(&b.fileSystem, "fs", "btrfs", "the file system of the machines: btrfs, ext4 or xfs")
	flags.DurationVar(&b.period, "period", 20*time.Second, "how long to measure the latencies in each run")
	rows := flags.String("rows", "latency,power,switch,patroni", "what to measure")
	env.SkepFlag(flags)
	return func(ctx context.Context) (err error) {
		b.rows = strings.Split(*rows, ",")
		b.postgres, err = programs.FindPostgres()
		if err != nil {
			return err
		}
		fmt.Printf("%s; load %s\n\n", process.Machine(), process.LoadAverage())
		return labswarm.RunMachines(ctx, env, labswarm.Config{Managers: 3}, b.run)
	}
}

func (b *bench) run(ctx context.Context, s *labswarm.Swarm) error {
	b.Swarm = s
	if err := b.addDisks(ctx); err != nil {
		return err
	}
	if err := s.Form(ctx, false); err != nil {
		return err
	}
	b.table = figures.NewTable(os.Stdout, fmt.Sprintf("%d MiB on %s", b.mib, b.fileSystem), "median (least–most)")
	own := ownDatabase{b}
	var steps []func(context.Context) error
	add := func(row string, more ...func(context.Context) error) {
		if slices.Contains(b.rows, row) {
			steps = append(steps, more...)
		}
	}
	add("latency", own.measureLatency)
	add("power", func(ctx context.Context) error { return b.measurePowerCuts(ctx, "skep", own) })
	add("switch", own.measureSwitches)
	if len(steps) > 0 {
		steps = append([]func(context.Context) error{own.deploy}, append(steps, own.remove)...)
	}
	peer := patroni{b}
	add("patroni", peer.deploy, func(ctx context.Context) error { return b.measurePowerCuts(ctx, "Patroni", peer) })
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// addDisks gives each engine a new disk.
func (b *bench) addDisks(ctx context.Context) error {
	return labswarm.OnEach(b.Nodes, func(n *labswarm.Node) error {
		if err := b.Lab.Stop(ctx, n.Name); err != nil {
			return err
		}
		const sparse = 40 << 10 // MiB
		if err := b.onDisk(ctx, n, fmt.Sprintf(`truncate -s %dM "$0.img"; mkfs.%s -q "$0.img"`, 4*b.mib+sparse, b.fileSystem)); err != nil {
			return err
		}
		if err := b.onDisk(ctx, n, mountDisk); err != nil {
			return err
		}
		return b.Lab.Start(ctx, n.Name)
	})
}

// mountDisk is a script for onDisk. The kernel frees the loop device with the machine.
const mountDisk = `mount -o loop,noatime,nodiscard "$0.img" "$0"; losetup --direct-io=on "$(findmnt -no SOURCE --mountpoint "$0")"`

// onDisk runs a script on a machine. Its $0 is the directory of the engine.
func (b *bench) onDisk(ctx context.Context, n *labswarm.Node, script string) error {
	_, err := process.Run(b.Lab.Command(ctx, n.Name, "bash", "-ec", script, b.Lab.Dir()+"/"+n.Name+"/data"))
	return err
}

// boot starts a machine that has lost its power.
func (b *bench) boot(ctx context.Context, n *labswarm.Node) error {
	if err := b.Lab.Boot(ctx, n.Name); err != nil {
		return err
	}
	if err := b.onDisk(ctx, n, mountDisk); err != nil {
		return err
	}
	return n.Boot(ctx)
}

func (b *bench) node(name string) (*labswarm.Node, error) {
	i := slices.IndexFunc(b.Nodes, func(n *labswarm.Node) bool { return n.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no machine %q", name)
	}
	return b.Nodes[i], nil
}
