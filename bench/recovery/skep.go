package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/programs"
)

const composeFile = `name: shop
services:
  db:
    image: db:1
    command: /start
    environment: {TZ: GMT, POSTGRES_INITDB_ARGS: --data-checksums --wal-segsize=16}
    stop_signal: SIGINT
    ports: ["5432:5432"]
    volumes: ["rows:/data"]
volumes:
  rows:
x-skep:
  standby: 1s
  failover: 15s
`

// ownDatabase is one server with a standby of skep.
type ownDatabase struct{ *bench }

func (db ownDatabase) deploy(ctx context.Context) error {
	files, err := programs.ReadPostgres(ctx, db.postgres)
	if err != nil {
		return err
	}
	files["start"] = bytes.ReplaceAll(files["start"], []byte(" -c shared_buffers=16MB"), nil) // tests save memory with that
	archive := filepath.Join(db.env.Dir, "db.tar")
	if err := labtest.SaveImage(archive, files, "db:1"); err != nil {
		return err
	}
	if err := db.Lab.Load(ctx, archive); err != nil {
		return err
	}
	file := filepath.Join(db.env.Dir, "compose.yaml")
	if err := os.WriteFile(file, []byte(composeFile), 0o600); err != nil {
		return err
	}
	if _, err := db.Client(ctx, db.env.Skep, "deploy", "--yes", "-f", file); err != nil {
		return err
	}
	if err := db.setInterval(ctx, never); err != nil {
		return err
	}
	if err := db.fill(ctx); err != nil {
		return err
	}
	return db.setInterval(ctx, time.Second)
}

func (db ownDatabase) remove(ctx context.Context) error {
	return db.RetryDocker(ctx, "stack", "rm", "shop")
}

// never is an interval that keeps a standby without syncs.
const never = 24 * time.Hour

func (db ownDatabase) setInterval(ctx context.Context, interval time.Duration) error {
	return db.RetryDocker(ctx, "service", "update", "-d", "--no-resolve-image", "--label-add", "skep.standby="+interval.String(), "shop_db")
}

func (db ownDatabase) protectedHome(context.Context) (*labswarm.Node, error) {
	var volumes []volumestatus.Volume
	if err := labtest.Get(db.Manager().DaemonHost(), volumestatus.Path+"?size=false", &volumes); err != nil {
		return nil, err
	}
	const fresh = 3 * time.Second
	for _, v := range volumes {
		if v.Current != nil && v.Move == nil && v.Standby.HasCopy() && v.Standby.FailsOver && time.Since(v.Standby.Time) < fresh {
			return db.node(v.Current.Node.Hostname)
		}
	}
	return nil, errors.New("the database has no fresh standby that would take over")
}

func (db ownDatabase) measureLatency(ctx context.Context) error {
	percentiles := map[time.Duration][]time.Duration{}
	longest := map[time.Duration][]time.Duration{}
	for range db.runs {
		for _, interval := range []time.Duration{time.Second, never} {
			all, err := db.latenciesWith(ctx, interval)
			if err != nil {
				return err
			}
			percentiles[interval] = append(percentiles[interval], figures.Quantile(all, 0.99))
			longest[interval] = append(longest[interval], slices.Max(all))
		}
	}
	db.table.Row("99th percentile of a transaction, with a sync each second", milliseconds(percentiles[time.Second]))
	db.table.Row("the same without syncs", milliseconds(percentiles[never]))
	db.table.Row("the longest transaction, with a sync each second", milliseconds(longest[time.Second]))
	db.table.Row("the same without syncs", milliseconds(longest[never]))
	return db.setInterval(ctx, time.Second)
}

// latenciesWith measures one period. It begins with a fresh standby and a checkpoint.
func (db ownDatabase) latenciesWith(ctx context.Context, interval time.Duration) ([]time.Duration, error) {
	if err := db.setInterval(ctx, time.Second); err != nil {
		return nil, err
	}
	if _, err := db.query(ctx, db.Nodes[0], "checkpoint"); err != nil {
		return nil, err
	}
	home, err := awaitProtection(ctx, db)
	if err != nil {
		return nil, err
	}
	if err := db.setInterval(ctx, interval); err != nil {
		return nil, err
	}
	return db.latencies(ctx, home)
}

func milliseconds(times []time.Duration) string {
	of := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	return fmt.Sprintf("%.1f ms (%.1f–%.1f)", of(figures.Median(times)), of(slices.Min(times)), of(slices.Max(times)))
}

func (db ownDatabase) measureSwitches(ctx context.Context) error {
	var outages []time.Duration
	for range db.runs {
		d, err := db.disturb(ctx, db, func(home *labswarm.Node) error { return db.drainWhileBusy(ctx, home) })
		if err != nil {
			return fmt.Errorf("a planned switch: %w", err)
		}
		if d.lost > 0 {
			return errors.New("a planned switch has lost writes")
		}
		outages = append(outages, d.outage)
		if err := db.RetryDocker(ctx, "node", "update", "--availability", "active", d.home.Name); err != nil {
			return err
		}
	}
	db.table.Row("skep: a planned switch, with all processors busy", figures.Seconds(outages, 1))
	return nil
}

func (db ownDatabase) drainWhileBusy(ctx context.Context, home *labswarm.Node) error {
	for range 2 * runtime.NumCPU() {
		loop, err := db.StartDaemon(lab.Hub, "sh", "-c", "while :; do :; done")
		if err != nil {
			return err
		}
		defer loop.Stop()
	}
	_, err := db.Client(ctx, db.env.Skep, "drain", home.Name)
	return err
}
