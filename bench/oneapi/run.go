package oneapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

const (
	// runFigure is the value of -only that selects compareRun.
	runFigure = "skep run"
	// commandsPerRun is how often each command is measured in one run.
	commandsPerRun = 5
)

// compareRun prints how long skep run takes through the manager, and docker run on the worker's own engine.
func (b *bench) compareRun(ctx context.Context, s *labswarm.Swarm, worker *labswarm.Node) error {
	err := s.RetryDocker(ctx, "service", "create", "--detach", "--no-resolve-image", "--name", "idle", "--replicas", "0",
		"--constraint", "node.hostname=="+worker.Name, image)
	if err != nil {
		return err
	}
	commands := [][]string{
		{"docker", "--host", worker.Host(), "run", "--rm", "-i", image, "tiny", "echo"},
		{b.Skep, "run", "idle", "tiny", "echo"},
	}
	took := make([][]time.Duration, len(commands))
	for round := range b.runs*commandsPerRun + 1 {
		for i, command := range commands {
			began := time.Now()
			if _, err := s.Client(ctx, command[0], command[1:]...); err != nil {
				return err
			}
			if round > 0 { // the first round only warms up caches
				took[i] = append(took[i], time.Since(began))
			}
			// The container of skep run is removed afterwards, which must not slow down the next command.
			if err := awaitRemoval(ctx, worker); err != nil {
				return err
			}
		}
	}
	fmt.Printf("medians of %d: docker run %.0f ms, skep run %.0f ms\n", len(took[0]),
		milliseconds(figures.Median(took[0])), milliseconds(figures.Median(took[1])))
	return nil
}

func awaitRemoval(ctx context.Context, worker *labswarm.Node) error {
	options := client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("name", "idle-run-")}
	return scenario.Retry(ctx, func(ctx context.Context) error {
		found, err := worker.Engine.ContainerList(ctx, options)
		if err == nil && len(found.Items) > 0 {
			err = errors.New("the container of skep run has not been removed")
		}
		return err
	})
}
