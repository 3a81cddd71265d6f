package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab/labtest"
)

const (
	idleFor    = 20 * time.Second
	settleTime = 15 * time.Second // until earlier work has finished
	memoryGoal = 30e6
	atATime    = 2 // containers started concurrently per engine, which is fastest
)

// idleUsage is what a daemon needs while nothing changes.
type idleUsage struct {
	memory    int64
	processor time.Duration
}

// inNetworks measures what a node needs to be in many networks, with a container in each.
func (b *bench) inNetworks(ctx context.Context) (r report, err error) {
	r = report{
		title: fmt.Sprintf("A node in %d networks, with a container in each", b.networks),
		head:  []string{"skep daemon of", "memory, idle", "with the networks", "more", fmt.Sprintf("processor time in %s, idle", idleFor), "with the networks"},
	}
	t, err := b.newTestSwarm(ctx, 2)
	defer func() { err = errors.Join(err, t.close()) }()
	if err != nil {
		return r, err
	}
	before, err := t.idleUsages(ctx)
	if err != nil {
		return r, err
	}
	began := time.Now()
	if err := t.createNetworks(ctx); err != nil {
		return r, err
	}
	note("%d networks with a container each after %s", b.networks, time.Since(began).Round(time.Second))
	after, err := t.idleUsages(ctx)
	if err != nil {
		return r, err
	}
	for i, who := range []string{"the manager, which has none of the containers", "the node with the containers"} {
		r.row(who, megabytes(before[i].memory), megabytes(after[i].memory), megabytes(after[i].memory-before[i].memory),
			millis(before[i].processor), millis(after[i].processor))
	}
	more, busy := after[1].memory-before[1].memory, after[1].processor-before[1].processor
	r.note("Goals for the node: at most %s more, %s; no processor time more: %.2f %% of one processor.",
		megabytes(memoryGoal), goalText(more <= memoryGoal), 100*busy.Seconds()/idleFor.Seconds())
	return r, nil
}

// idleUsages measures all daemons while nothing changes.
func (t *testSwarm) idleUsages(ctx context.Context) ([]idleUsage, error) {
	if err := pause(ctx, settleTime); err != nil {
		return nil, err
	}
	all, pids := make([]idleUsage, len(t.machines)), make([]int, len(t.machines))
	for i, m := range t.machines {
		var err error
		if pids[i], err = labtest.ServerOf(m.socket); err != nil {
			return nil, err
		}
		if all[i].processor, err = processorTime(pids[i]); err != nil {
			return nil, err
		}
	}
	if err := pause(ctx, idleFor); err != nil {
		return nil, err
	}
	for i, pid := range pids {
		used, err := processorTime(pid)
		if err != nil {
			return nil, err
		}
		all[i].processor = used - all[i].processor
		if all[i].memory, err = resident(pid); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func pause(ctx context.Context, long time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(long):
		return nil
	}
}

// createNetworks creates the networks, and a container on the second machine in each.
func (t *testSwarm) createNetworks(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var lanes sync.WaitGroup
	for lane := range atATime {
		lanes.Go(func() {
			for i := lane; i < t.networks && ctx.Err() == nil; i += atATime {
				if err := t.connectContainer(ctx, i); err != nil {
					cancel(fmt.Errorf("network %d: %w", i, err))
				}
			}
		})
	}
	lanes.Wait()
	return context.Cause(ctx)
}

func (t *testSwarm) connectContainer(ctx context.Context, i int) error {
	name := fmt.Sprint("many", i)
	api := t.manager().api
	if _, err := api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Attachable: true}); err != nil {
		return fmt.Errorf("create the network: %w", err)
	}
	return t.startContainer(ctx, name)
}

// startContainer starts a container on the second machine in a network.
func (t *testSwarm) startContainer(ctx context.Context, name string) error {
	api := t.manager().api
	c, err := api.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name:       name,
		Config:     &container.Config{Image: image, Entrypoint: []string{program}, Env: []string{"constraint:node==" + t.machines[1].Name}},
		HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(name)},
	})
	if err != nil {
		return fmt.Errorf("create the container: %w", err)
	}
	if _, err := api.ContainerStart(ctx, c.ID, client.ContainerStartOptions{}); err != nil {
		return fmt.Errorf("start the container: %w", err)
	}
	return nil
}
