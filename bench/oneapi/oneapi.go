// Package oneapi measures the cost of reaching a container through a manager of a swarm instead of the
// socket of its own engine.
//
// It starts a lab of two machines, each with a Docker Engine and a `skep daemon`: a manager, and a
// worker with the container. A third way is a relay that only encrypts and decrypts. All
// are measured alternately in one run. The lab is removed at the end.
//
// The goals are 75 % of the throughput of the engine's socket, and 5 ms until the first byte of
// logs. On two processors even the relay misses the first, because it shares them with the client and
// the engine. `skep run` is to take less than a second longer than `docker run`.
package oneapi

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// Images and containers on the worker.
const (
	image   = "tiny:1"
	program = "test/virtualengine/testdata/tiny"
	box     = "box"
	// talker writes its output before its logs are read.
	talker = "talker"
	lines  = 500_000
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of measurements of each path")
	scenario.CountVar(flags, &b.size, "size", 128, "MiB per transfer")
	scenario.CountVar(flags, &b.parallel, "parallel", 500, "number of concurrent execs")
	env.SkepFlag(flags)
	flags.StringVar(&b.only, "only", "", "measure only the figures with this text in their name")
	cfg := labswarm.Config{Managers: 1, Workers: 1}
	return func(ctx context.Context) error { return labswarm.Run(ctx, env, cfg, b.run) }
}

type bench struct {
	*scenario.Env
	runs, size, parallel int
	only                 string
}

func (b *bench) run(ctx context.Context, s *labswarm.Swarm) error {
	manager, worker := s.Nodes[0], s.Nodes[1]
	if err := s.LoadProgram(ctx, program, "/bin/tiny", image); err != nil {
		return err
	}
	if b.only == "" || b.only == runFigure {
		if err := b.compareRun(ctx, s, worker); err != nil || b.only == runFigure {
			return err
		}
	}
	if err := startContainers(ctx, manager.API, worker.Name); err != nil {
		return err
	}
	// Like skep, the relay has a process on each machine.
	near, far := filepath.Join(b.Dir, "relay.sock"), worker.At(2400).String()
	if err := s.StartServer(ctx, worker, "relay", far, worker.Socket); err != nil {
		return err
	}
	if err := s.StartServer(ctx, manager, "relay", near, far); err != nil {
		return err
	}
	relayed, err := client.New(client.WithHost("unix://" + near))
	if err != nil {
		return err
	}
	defer relayed.Close()
	if err := b.compare(ctx, worker.Engine, relayed, manager.API); err != nil {
		return err
	}
	return b.compareForward(ctx, s)
}

// startContainers starts the containers on a node, and waits until talker has written its output.
func startContainers(ctx context.Context, manager *client.Client, node string) error {
	for name, cmd := range map[string][]string{box: {"tiny", "sleep"}, talker: {"tiny", "spam", fmt.Sprint(lines)}} {
		options := client.ContainerCreateOptions{
			Name: name, Config: &container.Config{Image: image, Cmd: cmd, Env: []string{"constraint:node==" + node}},
		}
		err := scenario.Retry(ctx, func(ctx context.Context) error { return labswarm.StartContainer(ctx, manager, options) })
		if err != nil {
			return err
		}
	}
	wait := manager.ContainerWait(ctx, talker, client.ContainerWaitOptions{})
	select {
	case err := <-wait.Error:
		return err
	case <-wait.Result:
		return nil
	}
}
