package network

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	idleFor    = 20 * time.Second
	settleTime = 15 * time.Second // until earlier work has finished
	memoryGoal = 30e6
	atATime    = 2 // containers started concurrently per engine, which is fastest
)

// inNetworks measures what a node needs to be in many networks, with a container in each.
func (b *bench) inNetworks(ctx context.Context) error {
	return labswarm.Run(ctx, b.Env, labswarm.Config{Managers: 1, Workers: 1, Hello: true}, b.measureNetworks)
}

func (b *bench) measureNetworks(ctx context.Context, s *labswarm.Swarm) error {
	before, err := idleUsages(ctx, s)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := b.createNetworks(ctx, s); err != nil {
		return err
	}
	note("%d networks with a container each after %s", b.networks, time.Since(began).Round(time.Second))
	after, err := idleUsages(ctx, s)
	if err != nil {
		return err
	}
	r := newTable(fmt.Sprintf("A node in %d networks, with a container in each", b.networks), "skep daemon of",
		"memory, idle", "with the networks", "more", fmt.Sprintf("processor time in %s, idle", idleFor), "with the networks")
	for i, who := range []string{"the manager, which has none of the containers", "the node with the containers"} {
		r.Row(who, megabytes(before[i].Memory), megabytes(after[i].Memory), megabytes(after[i].Memory-before[i].Memory),
			millis(before[i].Processor), millis(after[i].Processor))
	}
	more, busy := after[1].Memory-before[1].Memory, after[1].Processor-before[1].Processor
	remark("Goals for the node: at most %s more, %s; no processor time more: %.2f %% of one processor.",
		megabytes(memoryGoal), goalText(more <= memoryGoal), 100*busy.Seconds()/idleFor.Seconds())
	return nil
}

// idleUsages returns the memory of each daemon, and its processor time during idleFor.
func idleUsages(ctx context.Context, s *labswarm.Swarm) ([]process.Usage, error) {
	all := make([]process.Usage, len(s.Nodes))
	for _, pause := range []time.Duration{settleTime, idleFor} {
		if err := backoff.Sleep(ctx, pause); err != nil {
			return nil, err
		}
		for i, n := range s.Nodes {
			usage, err := labswarm.Usage(n.API)
			if err != nil {
				return nil, err
			}
			usage.Processor -= all[i].Processor
			all[i] = usage
		}
	}
	return all, nil
}

// createNetworks creates the networks, and a container on the second machine in each.
func (b *bench) createNetworks(ctx context.Context, s *labswarm.Swarm) error {
	creating, ctx := errgroup.WithContext(ctx)
	creating.SetLimit(atATime)
	for i := range b.networks {
		creating.Go(func() error { return createNetwork(ctx, s, fmt.Sprint("many", i)) })
	}
	return creating.Wait()
}

func createNetwork(ctx context.Context, s *labswarm.Swarm, name string) error {
	_, err := s.Manager().NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Attachable: true})
	if err != nil {
		return fmt.Errorf("create network %s: %w", name, err)
	}
	return labswarm.StartContainer(ctx, s.Manager(), client.ContainerCreateOptions{
		Name: name,
		Config: &container.Config{
			Image: labswarm.Image, Entrypoint: []string{labswarm.Program}, Env: []string{"constraint:node==" + s.Nodes[1].Name},
		},
		HostConfig: &container.HostConfig{NetworkMode: container.NetworkMode(name)},
	})
}
