// Package snapshots measures skep snapshot create and restore, beside restic alone.
//
// A stack has one volume with random data, on the only manager or on a worker. restic saves the same directory on that
// machine, and restores and syncs it. Each tool has its own new repository on the same disk. The page cache has none of
// the data when a step begins. The disk needs room for three times the data.
package snapshots

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
)

// fileMiB is the size of each file.
const fileMiB = 20

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	var mib int
	scenario.CountVar(flags, &mib, "size", 5120, "MiB of data")
	onWorker := flags.Bool("worker", false, "keep the data on a worker, so that skep sends it through the network")
	env.SkepFlag(flags)
	return func(ctx context.Context) error {
		cfg := labswarm.Config{Managers: 1, Hello: true}
		if *onWorker {
			cfg.Workers = 1
		}
		return labswarm.Run(ctx, env, cfg, func(ctx context.Context, s *labswarm.Swarm) error {
			t := &trial{env: env, swarm: s, home: s.Nodes[cfg.Workers]}
			return t.run(ctx, max(mib/fileMiB, 1))
		})
	}
}

// trial is a run in a lab. After an error, its further steps do nothing.
type trial struct {
	env   *scenario.Env
	swarm *labswarm.Swarm
	home  *labswarm.Node
	err   error
}

func (t *trial) run(ctx context.Context, files int) error {
	const checksum = `cat "$DATA"/*/* | cksum`
	t.shell(ctx, `"$SKEP" snapshot setup "$PWD/of-skep"; restic -r alone init
		docker service create -d --no-resolve-image --name shop_db --label com.docker.stack.namespace=shop \
			--constraint node.hostname==`+t.home.Name+` --mount src=shop_data,dst=/data `+labswarm.Image+" "+labswarm.Program)
	if t.err == nil {
		t.err = t.swarm.AwaitTasks(ctx, 1)
	}
	t.shell(ctx, fmt.Sprintf(`"$BENCH" volumes-fill "$DATA" %d %d`, files, fileMiB<<20))
	saved := t.shell(ctx, checksum)

	resticSave := t.timed(ctx, `restic -r alone backup "$DATA"`)
	resticRestore := t.timed(ctx, `restic -r alone restore latest --target restored; sync -f restored`)
	t.shell(ctx, `rm -r alone restored`)

	save := t.timed(ctx, `"$SKEP" snapshot create shop`)
	first := t.repositorySize(ctx)
	saveAgain := t.timed(ctx, `"$SKEP" snapshot create shop`)
	growth := t.repositorySize(ctx)/first - 1
	t.shell(ctx, `rm "$DATA"/0/0`)
	restore := t.timed(ctx, `"$SKEP" snapshot restore -y shop | while read -r line; do case $line in Stopping*) touch staged; esac; done`)
	var rest float64 // the seconds that the service has taken to stop, to start and to settle
	if staged, err := os.Stat(filepath.Join(t.env.Dir, "staged")); err == nil {
		rest = time.Since(staged.ModTime()).Seconds()
	}
	if t.shell(ctx, checksum) != saved && t.err == nil {
		return errors.New("the restored data differs")
	}
	var peak int64
	for _, n := range t.swarm.Nodes {
		usage, err := labswarm.Usage(n.API)
		t.err = errors.Join(t.err, err)
		peak = max(peak, usage.PeakMemory)
	}
	if t.err != nil {
		return t.err
	}
	table := figures.NewTable(os.Stdout, fmt.Sprint(files*fileMiB, " MiB"), "skep", "restic alone", "ratio", "goal")
	table.Rowf("save | %.1f s | %.1f s | %.2f | at most 1.5", save, resticSave, save/resticSave)
	table.Rowf("restore | %.1f s | %.1f s | %.2f | at most 1.5", restore, resticRestore, restore/resticRestore)
	table.Rowf("of that, until the data is on the disk | %.1f s | %.1f s | %.2f |", restore-rest, resticRestore, (restore-rest)/resticRestore)
	table.Rowf("second snapshot | adds %.3f %% in %.1f s | | | below 1 %%", 100*growth, saveAgain)
	table.Rowf("peak memory of a daemon | %.0f MiB | | | below 150 MiB", process.MiB(peak))
	return nil
}

// shell runs a script on the home of the data, and returns its output.
func (t *trial) shell(ctx context.Context, script string) (output string) {
	if t.err != nil {
		return ""
	}
	cmd := t.swarm.Lab.Command(ctx, t.home.Name, "env",
		"SKEP="+t.env.Skep, "BENCH="+t.env.Self, "DOCKER_HOST="+t.swarm.Manager().DaemonHost(),
		"DATA="+filepath.Join(t.swarm.Lab.Dir(), t.home.Name, "data/volumes/shop_data/_data"),
		"RESTIC_PASSWORD=benchmark", "RESTIC_CACHE_DIR="+filepath.Join(t.env.Dir, "cache"),
		"sh", "-ec", "cd "+strconv.Quote(t.env.Dir)+"; "+script)
	output, t.err = process.Run(cmd)
	return output
}

// timed drops the data and the repositories from the page cache, and returns the seconds that a script takes.
func (t *trial) timed(ctx context.Context, script string) float64 {
	t.shell(ctx, `sync -f .; find "$DATA" ./*/data -type f -exec dd if={} iflag=nocache count=0 status=none ';'`)
	return t.seconds(ctx, script)
}

func (t *trial) seconds(ctx context.Context, script string) float64 {
	began := time.Now()
	t.shell(ctx, script)
	return time.Since(began).Seconds()
}

func (t *trial) repositorySize(ctx context.Context) (bytes float64) {
	if output := t.shell(ctx, `du -sb of-skep`); t.err == nil {
		_, t.err = fmt.Sscan(output, &bytes)
	}
	return bytes
}
