package copies

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// trial is a workload in a lab.
type trial struct {
	*workload
	env            *scenario.Env
	swarm          *labswarm.Swarm
	source, target *labswarm.Node
	runs           int
}

// shell runs a script on a machine, in the directory of its engine. $0 is skep-bench.
func (t *trial) shell(ctx context.Context, n *labswarm.Node, script string, args ...string) error {
	args = append([]string{"-ec", "cd " + strconv.Quote(t.root(n)) + "; " + script, t.env.Self}, args...)
	_, err := process.Run(t.swarm.Lab.Command(ctx, n.Name, "sh", args...))
	return err
}

func (t *trial) root(n *labswarm.Node) string {
	return filepath.Join(t.swarm.Lab.Dir(), n.Name, "data")
}

func (t *trial) skepVolume(ctx context.Context, args ...string) (string, error) {
	leader := t.swarm.Nodes[0]
	args = append(append([]string{"volume"}, args...), "-H", leader.API.DaemonHost())
	return process.Run(t.swarm.Lab.Command(ctx, leader.Name, t.env.Skep, args...))
}

func (t *trial) startWriter(ctx context.Context) error {
	if t.xfs {
		const mount = "truncate -s 100G disk; mkfs.xfs -q disk; mkdir -p $1; mount -o loop disk $1"
		if err := errors.Join(t.shell(ctx, t.source, mount, "volumes"), t.shell(ctx, t.target, mount, "skep-standby")); err != nil {
			return err
		}
	}
	files, size := strconv.Itoa(t.files), strconv.Itoa(t.size)
	_, err := t.swarm.Docker(ctx, "-H", t.source.Host(), "volume", "create", "data")
	if err := cmp.Or(err, t.shell(ctx, t.source, `"$0" volumes-fill volumes/data/_data $1 $2; sync`, files, size)); err != nil {
		return err
	}
	_, err = t.swarm.Docker(ctx, "service", "create", "--detach", "--no-resolve-image", "--name", "writer",
		"--mount", "src=data,dst=/data", "--mount", "type=bind,ro,dst=/bench,src="+t.env.Self,
		"--mount", "type=bind,ro,dst=/lib,src=/lib", "--mount", "type=bind,ro,dst=/lib64,src=/lib64",
		labswarm.Image, "/bench", "copies-write", "/data", files, size)
	if err != nil {
		return err
	}
	return t.swarm.RetryDocker(ctx, "top", "writer.1")
}

func (t *trial) rsyncPasses(ctx context.Context) error {
	const config = `mkdir rsync; printf '[copy]\npath = %s\nread only = no\nuid = 0\ngid = 0\n' "$PWD/rsync" >rsync.conf`
	if err := t.shell(ctx, t.target, config); err != nil {
		return err
	}
	_, err := t.swarm.StartDaemon(t.target.Name, "rsync", "--daemon", "--no-detach", "--config", t.root(t.target)+"/rsync.conf")
	pass := func() error {
		return t.shell(ctx, t.source, "rsync -aHAX --inplace --delete -@-1 volumes/data/_data/ $1::copy", t.target.Addr.String())
	}
	for i := 0; i < t.runs && err == nil; i++ {
		err = cmp.Or(backoff.Sleep(ctx, writeInterval), pass(), t.swarm.RetryDocker(ctx, "pause", "writer.1"))
		began := time.Now()
		err = cmp.Or(err, pass())
		t.rsync = append(t.rsync, time.Since(began))
		err = cmp.Or(err, t.swarm.RetryDocker(ctx, "unpause", "writer.1"))
	}
	return err
}

// standby measures the rounds after the first one.
func (t *trial) standby(ctx context.Context) error {
	update := []string{"service", "update", "--detach", "--no-resolve-image", "writer"}
	if _, err := t.swarm.Docker(ctx, append(update, "--label-add", "skep.standby=5s")...); err != nil {
		return err
	}
	for last := (time.Time{}); len(t.frozen) < t.runs; {
		var list []struct{ Standby volumestatus.Standby }
		out, err := t.skepVolume(ctx, "ls", "--json", "--no-size")
		if err := cmp.Or(err, json.Unmarshal([]byte(out), &list), backoff.Sleep(ctx, 2*time.Second)); err != nil {
			return err
		}
		s := list[0].Standby
		if s.Problem != "" {
			return fmt.Errorf("a round has failed: %s", s.Problem)
		}
		if !last.IsZero() && !s.Time.Equal(last) {
			t.frozen, t.sent = append(t.frozen, s.Frozen), append(t.sent, s.Sent)
		}
		last = s.Time
	}
	for _, n := range t.swarm.Nodes {
		usage, err := labswarm.Usage(n.API)
		if err != nil {
			return err
		}
		t.peak = max(t.peak, int(usage.PeakMemory>>20))
	}
	_, err := t.swarm.Docker(ctx, append(update, "--label-rm", "skep.standby")...)
	return err
}

// moves moves the volume back and forth, and adds each downtime to results. Each move goes to an empty node.
func (t *trial) moves(ctx context.Context, results *[]time.Duration) error {
	from, to := t.source, t.target
	for run := range t.runs {
		old, err := t.swarm.Docker(ctx, "-H", from.Host(), "ps", "--quiet")
		if err == nil {
			_, err = t.skepVolume(ctx, "move", "data", to.Name)
		}
		if err != nil {
			return err
		}
		err = t.swarm.RetryDocker(ctx, "top", "writer.1")
		ended, endErr := t.timeOf(ctx, old, "FinishedAt")
		started, startErr := t.timeOf(ctx, "writer.1", "StartedAt")
		// The files are not removed: ext4 is slow to reuse the inodes of files that were just removed.
		emptied := t.shell(ctx, from, "mv volumes/data/_data left$1; mkdir volumes/data/_data", strconv.Itoa(run))
		if err := cmp.Or(err, endErr, startErr, emptied); err != nil {
			return err
		}
		*results, from, to = append(*results, started.Sub(ended)), to, from
	}
	return nil
}

func (t *trial) timeOf(ctx context.Context, container, field string) (time.Time, error) {
	text, err := t.swarm.Docker(ctx, "container", "inspect", "--format", "{{.State."+field+"}}", container)
	if err != nil {
		return time.Time{}, err
	}
	return time.Parse(time.RFC3339Nano, text)
}
