package services

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/moby/moby/client"
	"github.com/prometheus/procfs"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
)

// detection measures what it costs to notice a lost machine quickly. A swarm with 30 replicas first rests. Then one worker
// loses its network for a short time, and then the other worker loses its power.
type detection struct {
	bench
	restTime, cutTime time.Duration
}

// heartbeat is a row of the table: a system, and the period of its heartbeats. A period of "" is the system's default.
type heartbeat struct {
	system system
	period string
}

// NewDetection defines the flags of the scenario, and returns the scenario.
func NewDetection(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	d := &detection{bench: bench{Env: env}}
	env.SkepFlag(flags)
	flags.DurationVar(&d.restTime, "rest", 30*time.Second, "how long to measure the swarm at rest")
	flags.DurationVar(&d.cutTime, "cut", 6*time.Second, "how long a worker loses its network")
	return func(ctx context.Context) error { return labswarm.RunMachines(ctx, env, labConfig(), d.run) }
}

func (d *detection) run(ctx context.Context, s *labswarm.Swarm) error {
	d.swarm = s
	table := figures.NewTable(os.Stdout, "", "heartbeat", "processor at rest", "traffic at rest",
		fmt.Sprintf("replicas restarted by a cut of %s", d.cutTime), "power cut → all run")
	for _, h := range []heartbeat{{skep, ""}, {skep, "6s"}, {docker, ""}} {
		t := &turn{bench: &d.bench, system: h.system}
		cells, err := d.measure(ctx, t, h.period)
		closeErr := t.close() // even after a failure
		if err := errors.Join(err, closeErr); err != nil {
			return fmt.Errorf("%s: %w", h.system.title(), err)
		}
		table.Rowf("%s | %s | %s", h.system.title(), cmp.Or(h.period, "default"), cells)
	}
	return nil
}

// measure starts a swarm, and returns its figures as cells of the table.
func (d *detection) measure(ctx context.Context, t *turn, period string) (cells string, err error) {
	if t.cluster, err = t.startSwarm(ctx); err != nil {
		return "", err
	}
	if period != "" {
		if err := d.swarm.RetryDocker(ctx, "swarm", "update", "--dispatcher-heartbeat", period); err != nil {
			return "", err
		}
	}
	want := service{replicas: 30, image: labswarm.Image}
	if err := t.launch(ctx, want); err != nil {
		return "", err
	}
	processors, bytesPerSecond, err := d.rest(ctx)
	if err != nil {
		return "", err
	}
	restarted, err := d.cutNetwork(ctx, d.swarm.Nodes[machines-2].Name)
	if err != nil {
		return "", err
	}
	began := time.Now()
	if err := t.cutPower(ctx, d.swarm.Nodes[machines-1].Name); err != nil {
		return "", err
	}
	err = t.waitForTasks(ctx, 0, want)
	return fmt.Sprintf("%.1f %% | %.1f KiB/s | %d | %.1f s",
		100*processors, bytesPerSecond/1024, restarted, time.Since(began).Seconds()), err
}

// rest returns what all machines use together while nothing changes. The processor time is that of skep and dockerd.
func (d *detection) rest(ctx context.Context) (processors, bytesPerSecond float64, err error) {
	if err := backoff.Sleep(ctx, settleTime); err != nil {
		return 0, 0, err
	}
	before, sentErr := d.sentBytes()
	m, err := startMeter(d.swarm)
	if err := errors.Join(sentErr, err, backoff.Sleep(ctx, d.restTime)); err != nil {
		return 0, 0, err
	}
	after, sentErr := d.sentBytes()
	used, err := m.read()
	seconds := used.took.Seconds()
	return (used.cpu[orchestrator] + used.cpu[dockerd]).Seconds() / seconds, float64(after-before) / seconds, errors.Join(sentErr, err)
}

// sentBytes returns how much all machines have sent to the LAN.
func (d *detection) sentBytes() (sum uint64, err error) {
	all, err := d.swarm.Lab.Status()
	if err != nil {
		return 0, err
	}
	for _, machine := range all {
		engine, err := procfs.NewProc(machine.PID)
		if err != nil {
			return 0, err
		}
		links, err := engine.NetDev()
		if err != nil {
			return 0, err
		}
		sum += links["eth0"].TxBytes
	}
	return sum, nil
}

// reconnectTime outlasts the retransmissions and the reconnect that follow a short cut.
const reconnectTime = 20 * time.Second

// cutNetwork disconnects a machine for a while, and returns how many tasks the swarm has created because of that.
func (d *detection) cutNetwork(ctx context.Context, machine string) (int, error) {
	before, err := d.swarm.Manager().TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return 0, err
	}
	if err := d.swarm.Lab.Cut(ctx, machine); err != nil {
		return 0, err
	}
	if err := backoff.Sleep(ctx, d.cutTime); err != nil {
		return 0, err
	}
	if err := d.swarm.Lab.Reconnect(ctx, machine); err != nil {
		return 0, err
	}
	if err := backoff.Sleep(ctx, reconnectTime); err != nil {
		return 0, err
	}
	after, err := d.swarm.Manager().TaskList(ctx, client.TaskListOptions{})
	return len(after.Items) - len(before.Items), err
}
