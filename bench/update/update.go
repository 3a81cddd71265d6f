// Package update measures for how long a service with one replica is unavailable in a stop-first update to an image that
// is slow to pull, with skep and with Docker's swarm mode.
//
// For each row, it starts a lab with a manager that runs no tasks, a worker, and a registry. Its responses are
// throttled. A client in the LAN requests the published port of one node every 10 ms, each time with a new
// connection. "unavailable" is the longest time between two responses. "update" is the time from the command to
// the first response of the new task, and includes the pull. Docker's port is published in host mode only, since
// its ingress needs IPVS, which not every kernel has.
//
// The goal is less than 3 s with a pull of 20 s. The labs are removed at the end.
package update

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/test/registry"
)

const (
	// layerSize is the size in bytes of the layer that each release adds.
	layerSize = 4 << 20
	port      = 8080
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of updates")
	flags.DurationVar(&b.pull, "pull", 20*time.Second, "how long the pull of a release takes")
	env.SkepFlag(flags)
	return b.run
}

type bench struct {
	*scenario.Env
	runs int
	pull time.Duration
}

// row is one of the measured setups.
type row struct {
	name     string
	mode     string // of the published port
	withSkep bool
	entry    int // the machine that the client requests: 0 is the manager
}

func (b *bench) run(ctx context.Context) error {
	if b.pull <= 0 {
		return errors.New("-pull must be positive")
	}
	dockerd, err := pullingEngine(b.Dir)
	if err != nil {
		return err
	}
	table := figures.NewTable(os.Stdout, "", "port", "unavailable", "update")
	for _, r := range []row{
		{"skep, through another node", "ingress", true, 0},
		{"skep, at the task's node", "ingress", true, 1},
		{"skep", "host", true, 1},
		{"Docker's swarm mode", "host", false, 1},
	} {
		cfg := labswarm.Config{
			Managers: 1, Workers: 1, SwarmMode: !r.withSkep, Availability: swarm.NodeAvailabilityPause,
			Registry: true, Dockerd: dockerd,
		}
		err := labswarm.Run(ctx, b.Env, cfg, func(ctx context.Context, s *labswarm.Swarm) error {
			return b.measure(ctx, s, r, table)
		})
		if err != nil {
			return fmt.Errorf("%s, mode=%s: %w", r.name, r.mode, err)
		}
	}
	return nil
}

// pullingEngine writes a script that starts $DOCKERD without the variable with which a lab keeps Docker's swarm
// mode from pulling, and returns its path.
func pullingEngine(dir string) (string, error) {
	dockerd, err := exec.LookPath(cmp.Or(os.Getenv("DOCKERD"), "dockerd"))
	if err != nil {
		return "", err
	}
	const format = "#!/bin/sh\nunset DOCKER_SERVICE_PREFER_OFFLINE_IMAGE\nPATH=%q:$PATH exec %q \"$@\"\n"
	script := filepath.Join(dir, "dockerd")
	return script, os.WriteFile(script, fmt.Appendf(nil, format, filepath.Dir(dockerd), dockerd), 0o700)
}

// measure updates a new service, and prints a row.
func (b *bench) measure(ctx context.Context, s *labswarm.Swarm, r row, table figures.Table) error {
	hello, err := s.HelloLayer(ctx)
	if err != nil {
		return err
	}
	image, err := push(ctx, s, hello, 0)
	if err != nil {
		return err
	}
	_, err = s.Docker(ctx, "service", "create", "--detach", "--name", "web", "--with-registry-auth",
		"--update-order", "stop-first", "--publish", fmt.Sprintf("mode=%s,published=%d,target=80", r.mode, port),
		image, labswarm.Program)
	if err != nil {
		return err
	}
	if err := s.Registry.SetFault(ctx, registry.Fault{Rate: max(1, int(layerSize/b.pull.Seconds()))}); err != nil {
		return err
	}
	var gaps, updates []time.Duration
	published := endpoint{s, s.Nodes[r.entry].At(port)}
	for release := 1; release <= b.runs; release++ {
		image, err := push(ctx, s, hello, release)
		if err != nil {
			return err
		}
		gap, took, err := published.watchUpdate(ctx, image, b.pull+2*time.Minute)
		if err != nil {
			return err
		}
		gaps, updates = append(gaps, gap), append(updates, took)
	}
	table.Row(r.name, r.mode, figures.Seconds(gaps, 1), figures.Seconds(updates, 1))
	return nil
}

// push pushes a release and returns its name.
func push(ctx context.Context, s *labswarm.Swarm, hello registry.Layer, release int) (string, error) {
	layer, err := registry.RandomLayer(layerSize)
	if err != nil {
		return "", err
	}
	tag, image := strconv.Itoa(release), registry.Image{Layers: []registry.Layer{hello, layer}}
	return registry.Host + "/web:" + tag, s.Registry.Push(ctx, "web", tag, image)
}
