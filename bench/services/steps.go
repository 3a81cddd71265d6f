package services

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/backoff"
)

// requestTimeout bounds a single request, in case a manager is down.
const requestTimeout = 2 * time.Second

// settleTime outlasts the work that a system puts off until all tasks run, so that its processor time is counted.
const settleTime = 4 * time.Second

// measureCluster runs the steps that the wanted rows need. Those from create30 on share one service.
func (t *turn) measureCluster(ctx context.Context) error {
	for _, step := range []struct {
		run  func(context.Context) error
		rows []row
	}{
		{t.create100, []row{create100, settled, ps}},
		{t.createWithNetwork, []row{withNetwork}},
		{t.scale, []row{scale}},
		{t.create30, []row{create30, update, lostWorker, lostLeader, recovered}},
		{t.update, []row{update, lostWorker, lostLeader, recovered}},
		{t.loseWorker, []row{lostWorker, lostLeader, recovered}},
		{t.loseLeader, []row{lostLeader, recovered}},
	} {
		if !t.wants(step.rows...) {
			continue
		}
		if err := awaitQuiet(ctx); err != nil {
			return err
		}
		if err := step.run(ctx); err != nil {
			return inRow(step.rows[0], err)
		}
	}
	return nil
}

func (t *turn) create100(ctx context.Context) error {
	want := service{replicas: 100, image: labswarm.Image}
	if err := t.measure(settled, func() error {
		if err := t.measure(create100, func() error { return t.launch(ctx, want) }); err != nil || !t.wants(settled) {
			return err
		}
		return backoff.Sleep(ctx, settleTime)
	}); err != nil {
		return err
	}
	if t.wants(ps) {
		if err := t.list(ctx, t.swarm.Manager().DaemonHost()); err != nil {
			return err
		}
	}
	return t.remove(ctx)
}

// list measures docker ps at a host that shows 100 containers.
func (t *turn) list(ctx context.Context, host string) error {
	if err := awaitQuiet(ctx); err != nil {
		return err
	}
	return t.measure(ps, func() error {
		for range 50 {
			out, err := process.Run(t.swarm.Lab.Command(ctx, lab.Hub, "docker", "--host", host, "ps"))
			if err != nil {
				return err
			}
			if n := strings.Count(out, " Up "); n != 100 {
				return fmt.Errorf("docker ps shows %d running containers", n)
			}
		}
		return nil
	})
}

func (t *turn) createWithNetwork(ctx context.Context) error {
	want := service{replicas: 100, image: labswarm.Image, published: true}
	if err := t.measure(withNetwork, func() error { return t.launch(ctx, want) }); err != nil {
		return err
	}
	if !t.portAnswers(ctx) {
		note := "With " + t.system.title() + ", the published port did not answer: it has done less than the row says."
		if t.system == docker {
			note += " It needs a kernel with IPVS."
		}
		t.results.note(note)
	}
	return t.remove(ctx)
}

// portAnswers reports whether the published port of the first machine leads to a task.
func (t *turn) portAnswers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	web := t.swarm.HTTP("http", t.swarm.Nodes[0].At(publishedPort))
	defer web.Transport.CloseIdleConnections()
	return scenario.Retry(ctx, func(ctx context.Context) error { return web.JSON(ctx, http.MethodGet, "/", nil, nil) }) == nil
}

func (t *turn) scale(ctx context.Context) error {
	if err := t.launch(ctx, service{replicas: 10, image: labswarm.Image}); err != nil {
		return err
	}
	if err := t.measure(scale, func() error {
		if err := t.cluster.change(ctx, 0, service{replicas: 100, image: labswarm.Image}); err != nil {
			return err
		}
		return waitForCount(ctx, 100, t.cluster.countRunning)
	}); err != nil {
		return err
	}
	return t.remove(ctx)
}

func (t *turn) create30(ctx context.Context) error {
	return t.measure(create30, func() error { return t.launch(ctx, service{replicas: 30, image: labswarm.Image}) })
}

func (t *turn) update(ctx context.Context) error {
	want := service{replicas: 30, image: labswarm.NextImage}
	return t.measure(update, func() error {
		if err := t.cluster.change(ctx, 0, want); err != nil {
			return err
		}
		return t.waitForTasks(ctx, 0, want)
	})
}

func (t *turn) loseWorker(ctx context.Context) error {
	return t.measure(lostWorker, func() error {
		if err := t.cutPower(ctx, t.swarm.Nodes[machines-1].Name); err != nil {
			return err
		}
		return t.waitForTasks(ctx, 0, service{replicas: 30, image: labswarm.NextImage})
	})
}

// loseLeader runs after a worker was lost: three machines remain.
func (t *turn) loseLeader(ctx context.Context) error {
	leader, err := t.cluster.leader(ctx)
	if err != nil {
		return err
	}
	asked, want := 0, service{replicas: 40, image: labswarm.NextImage}
	if leader == t.swarm.Nodes[0].Name {
		asked = 1
	}
	return t.measure(recovered, func() error {
		if err := t.measure(lostLeader, func() error {
			if err := t.cutPower(ctx, leader); err != nil {
				return err
			}
			return scenario.Retry(ctx, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, requestTimeout)
				defer cancel()
				return t.cluster.change(ctx, asked, want)
			})
		}); err != nil {
			return err
		}
		return t.waitForTasks(ctx, asked, want)
	})
}

func (t *turn) cutPower(ctx context.Context, machine string) error {
	t.off = append(t.off, machine)
	return t.swarm.Lab.Crash(ctx, machine)
}

// launch creates the service and waits until all of its tasks are running.
func (t *turn) launch(ctx context.Context, want service) error {
	if err := t.cluster.create(ctx, want); err != nil {
		return err
	}
	return waitForCount(ctx, want.replicas, t.cluster.countRunning)
}

// waitForTasks waits until all replicas run with the wanted image, on machines that have power.
func (t *turn) waitForTasks(ctx context.Context, manager int, want service) error {
	return waitForCount(ctx, want.replicas, func(ctx context.Context) (int, error) {
		tasks, err := t.cluster.listRunning(ctx, manager)
		unwanted := func(is task) bool { return is.image != want.image || slices.Contains(t.off, is.machine) }
		return len(slices.DeleteFunc(tasks, unwanted)), err
	})
}

func waitForCount(ctx context.Context, replicas int, count func(context.Context) (int, error)) error {
	return scenario.Retry(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		running, err := count(ctx)
		if err == nil && running < replicas {
			return fmt.Errorf("%d of %d run", running, replicas)
		}
		return err
	})
}

// remove removes the service, and waits until its containers are gone from all engines.
func (t *turn) remove(ctx context.Context) error {
	if err := t.cluster.remove(ctx); err != nil {
		return err
	}
	return t.onEachEngine(ctx, awaitNoContainers)
}
