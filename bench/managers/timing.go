package managers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

// sample has the durations that a real engine needed for a number of containers, in milliseconds.
type sample struct {
	Engine               string
	Prepare, Start, Stop []float64
}

// readTiming makes simulated tasks take random durations of a sample. Without a file they take no
// time.
func readTiming(file string) (sim.Timing, error) {
	var s sample
	if file == "" {
		return sim.Timing{}, nil
	}
	if err := readJSON(file, &s); err != nil {
		return sim.Timing{}, fmt.Errorf("read how long tasks take: %w", err)
	}
	return sim.Timing{Prepare: oneOf(s.Prepare), Start: oneOf(s.Start), Stop: oneOf(s.Stop)}, nil
}

func oneOf(milliseconds []float64) func() time.Duration {
	if len(milliseconds) == 0 {
		return nil
	}
	return func() time.Duration {
		return time.Duration(milliseconds[rand.IntN(len(milliseconds))] * float64(time.Millisecond))
	}
}

// NewTiming defines the flags of the scenario timing, and returns the scenario.
func NewTiming(flags *flag.FlagSet, _ *scenario.Env) scenario.Func {
	host := flags.String("H", "unix:///run/docker.sock", "the engine's socket")
	image := flags.String("image", "", "an image that the engine has, with a program that runs until it is stopped")
	number := flags.Int("n", 50, "number of containers to start, one after the other")
	into := flags.String("o", "timing.json", "the file to write")
	return func(ctx context.Context) error { return measureEngine(ctx, *host, *image, *number, *into) }
}

// measureEngine writes the sample of a real engine to a file.
func measureEngine(ctx context.Context, host, image string, number int, into string) error {
	if image == "" {
		return errors.New("name an image of the engine with -image")
	}
	api, err := client.New(client.WithHost(host))
	if err != nil {
		return err
	}
	defer api.Close()
	version, err := api.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return err
	}
	s := sample{Engine: version.Version}
	for range number {
		if err := s.add(ctx, api, image); err != nil {
			return err
		}
	}
	fmt.Fprintf(os.Stdout, "medians of %d containers: %.0f ms to create, %.0f to start, %.0f to stop\n",
		number, figures.Median(s.Prepare), figures.Median(s.Start), figures.Median(s.Stop))
	return writeJSON(into, s)
}

func (s *sample) add(ctx context.Context, api *client.Client, image string) (err error) {
	took := func(into *[]float64, began time.Time) {
		*into = append(*into, float64(time.Since(began))/float64(time.Millisecond))
	}
	began := time.Now()
	c, err := api.ContainerCreate(ctx, client.ContainerCreateOptions{Config: &container.Config{Image: image}})
	if err != nil {
		return err
	}
	defer func() {
		_, removed := api.ContainerRemove(context.WithoutCancel(ctx), c.ID, client.ContainerRemoveOptions{Force: true})
		err = errors.Join(err, removed)
	}()
	took(&s.Prepare, began)
	began = time.Now()
	if _, err := api.ContainerStart(ctx, c.ID, client.ContainerStartOptions{}); err != nil {
		return err
	}
	took(&s.Start, began)
	began = time.Now()
	if _, err := api.ContainerStop(ctx, c.ID, client.ContainerStopOptions{}); err != nil {
		return err
	}
	took(&s.Stop, began)
	return nil
}
