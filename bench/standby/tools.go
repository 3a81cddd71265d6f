package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"

	"github.com/skep/skep/bench/labswarm"
)

// round has the figures of one round. Sizes are in bytes.
type round struct {
	transactions int // since the start of the round before
	frozen, took time.Duration
	sent         int64
	read         int64 // by system calls of the home's skep, from the cache or the disk
	diskRead     int64 // from the home's disk, by any program
}

// tool makes a round.
type tool func(context.Context) (round, error)

// skepRound counts all traffic of the home as sent, in both directions.
func (db *database) skepRound(ctx context.Context) (round, error) {
	last, err := db.awaitRound(ctx, time.Time{})
	if err != nil {
		return round{}, err
	}
	before, err := db.skepCounters(ctx)
	if err != nil {
		return round{}, err
	}
	// With this interval, one round is due now, and the next one much later.
	began := time.Now()
	if err := db.setInterval(ctx, max(began.Sub(last.Time).Truncate(time.Second), 5*time.Second)); err != nil {
		return round{}, err
	}
	standby, err := db.awaitRound(ctx, began)
	if err != nil {
		return round{}, err
	}
	after, err := db.skepCounters(ctx)
	if err != nil {
		return round{}, err
	}
	r := round{
		frozen: standby.Frozen, took: standby.Took,
		sent: after.sent - before.sent, read: after.read - before.read, diskRead: after.diskRead - before.diskRead,
	}
	return r, db.setInterval(ctx, never)
}

// skepCounters returns the home's totals so far.
func (db *database) skepCounters(ctx context.Context) (round, error) {
	pid, err := labswarm.PID(db.home.API)
	if err != nil {
		return round{}, err
	}
	daemon, err := procfs.NewProc(pid)
	if err != nil {
		return round{}, err
	}
	io, ioErr := daemon.IO()
	links, linkErr := daemon.NetDev()
	totals := round{read: int64(io.RChar), sent: int64(links["eth0"].TxBytes + links["eth0"].RxBytes)}
	err = db.scan(ctx, meters+"disk_read", &totals.diskRead)
	return totals, errors.Join(ioErr, linkErr, err)
}

// meters defines shell functions that print nanoseconds, and the bytes that were read from the home's disk.
const meters = `now() { date +%s%N; }
disk_read() {
	read -r _ _ sectors _ <"/sys/block/$(basename "$(findmnt -no SOURCE --mountpoint volumes)")/stat"
	echo $((sectors * 512))
}
`

// btrfsScript counts the time of the snapshot as its freeze. It sends the stream again to learn its size.
const btrfsScript = `parent=$(find volumes -maxdepth 1 -name '.sent*') new=volumes/.sent$(now)
before=$(disk_read) began=$(now)
sync -f volumes
synced=$(now)
btrfs -q subvolume snapshot -r volumes $new
frozen=$(($(now) - synced))
btrfs -q send ${parent:+-p $parent} $new | btrfs -q receive others
sync -f others
echo $frozen $(($(now) - began)) $(($(disk_read) - before))
if [ -z "$parent" ]; then echo 0; exit; fi
btrfs -q send -p $parent $new | wc -c
btrfs -q subvolume delete $parent others/${parent#*/}`

// rsyncScript makes one pass while the database is paused. An earlier pass would save nothing: all large files change.
const rsyncScript = `task=$(docker ps --quiet) before=$(disk_read) began=$(now)
docker pause $task >/dev/null
rsync -aHAX --inplace --no-whole-file --delete -@-1 --stats --no-human-readable volumes/data/_data/ others/rsync >stats
docker unpause $task >/dev/null
frozen=$(($(now) - began))
sync -f others
echo $frozen $(($(now) - began)) $(($(disk_read) - before))
sed -n 's/^Total bytes sent: //p' stats`

// scripted returns a tool whose script copies to the directory others.
func (db *database) scripted(script string) tool {
	return func(ctx context.Context) (r round, err error) {
		err = db.scan(ctx, meters+script, &r.frozen, &r.took, &r.diskRead, &r.sent)
		return r, err
	}
}

// restartedRound restarts the home's skep, and makes a round.
func (db *database) restartedRound(ctx context.Context) (round, error) {
	if err := db.home.Start(ctx); err != nil {
		return round{}, fmt.Errorf("restart skep: %w", err)
	}
	if err := db.swarm.RetryDocker(ctx, "top", "db.1"); err != nil { // until the leader reaches the home
		return round{}, err
	}
	return db.skepRound(ctx)
}
