// Package services compares skep with the swarm mode of Docker Engine, and with Nomad if that is installed: on the
// same engines, in turns, in repeated runs.
//
// It starts a lab of five machines, each with a Docker Engine: three managers and two workers, all
// of which run tasks. The engines alone, with as many containers and no orchestrator, show how
// much of the time is the start of containers. The lab is removed at the end.
//
// If a system fails, that ends only its turn, and is noted below the table. The exit status is 1 if skep has failed.
// The program stops early if it cannot clean up the lab for the next turn.
package services

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 3, "number of measurements of each system")
	env.SkepFlag(flags)
	flags.StringVar(&b.nomadExe, "nomad", "", "the Nomad executable to measure (default: nomad, if it is in $PATH)")
	flags.Func("baseline", "another skep `executable`, for the rows settled and ps", func(path string) (err error) {
		b.baselineExe, err = filepath.Abs(path)
		return err
	})
	flags.StringVar(&b.picture, "picture", "", "draw the comparison into this .png or .svg `file`")
	flags.Func("rows", "measure only these `rows`: "+join(allRows()), func(list string) (err error) {
		b.rows, err = choose(list, allRows())
		return err
	})
	flags.Func("systems", "measure only these `systems`: "+join(allSystems()), func(list string) (err error) {
		b.systems, err = choose(list, allSystems())
		return err
	})
	return b.run
}

// choose returns the names in a list with commas, in the order of known.
func choose[T ~string](list string, known []T) ([]T, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(known, T(name)) {
			return nil, fmt.Errorf("%q is none of %s", name, join(known))
		}
	}
	return slices.DeleteFunc(slices.Clone(known), func(k T) bool { return !slices.Contains(names, string(k)) }), nil
}

func join[T ~string](names []T) string {
	var all []string
	for _, name := range names {
		all = append(all, string(name))
	}
	return strings.Join(all, ",")
}

type bench struct {
	*scenario.Env
	runs        int
	nomadExe    string
	baselineExe string
	picture     string
	rows        []row
	systems     []system

	swarm   *labswarm.Swarm
	results results
}

// The first machines are the managers.
const machines, managers = 5, 3

func labConfig() labswarm.Config {
	return labswarm.Config{
		Managers: managers, Workers: machines - managers, Hello: true,
		DaemonEnv: []string{"DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1"}, // like the lab's engines
	}
}

func (b *bench) run(ctx context.Context) error {
	if err := b.complete(); err != nil {
		return err
	}
	return labswarm.RunMachines(ctx, b.Env, labConfig(), func(ctx context.Context, s *labswarm.Swarm) error {
		b.swarm = s
		if err := b.warmUp(ctx, 100); err != nil { // the first use of a virtual machine's memory takes longer
			return err
		}
		return b.compare(ctx, os.Stdout, b.takeTurn)
	})
}

// turnFunc measures a system once. It returns the system's failure, and an error if no further turn is possible.
type turnFunc func(context.Context, system) (failure, err error)

// compare takes all turns, prints the results to w, and draws the picture.
func (b *bench) compare(ctx context.Context, w io.Writer, take turnFunc) error {
	err := b.takeTurns(ctx, take)
	b.results.print(w) // also those before an error
	if err == nil && b.picture != "" {
		err = b.results.draw(b.picture)
	}
	return errors.Join(b.results.skepFailures, err)
}

// complete checks the flags, and sets the defaults.
func (b *bench) complete() (err error) {
	if b.picture != "" && !slices.Contains([]string{".png", ".svg"}, filepath.Ext(b.picture)) {
		return fmt.Errorf("the picture %s must end in .png or .svg", b.picture)
	}
	needsNomad := b.nomadExe != "" || slices.Contains(b.systems, nomad)
	if b.rows == nil {
		b.rows = allRows()
	}
	if b.systems == nil {
		b.systems = allSystems()
	}
	b.systems = slices.DeleteFunc(b.systems, func(s system) bool { return s == baseline && b.baselineExe == "" })
	path, err := exec.LookPath(cmp.Or(b.nomadExe, "nomad"))
	if err != nil && !needsNomad {
		b.systems = slices.DeleteFunc(b.systems, func(s system) bool { return s == nomad })
		return nil
	}
	if err != nil {
		return err
	}
	b.nomadExe, err = filepath.Abs(path)
	return err
}

// takeTurns measures each system once in each run. Each run begins with another system, so that none always
// follows the same one.
func (b *bench) takeTurns(ctx context.Context, take turnFunc) error {
	for run := range b.runs {
		for i := range b.systems {
			of := b.systems[(run+i)%len(b.systems)]
			fmt.Fprintf(os.Stderr, "%s run %d of %d: %s\n", time.Now().Format(time.TimeOnly), run+1, b.runs, of.title())
			failure, err := take(ctx, of)
			if ctx.Err() != nil { // an interrupt is no failure of the system
				return errors.Join(ctx.Err(), err)
			}
			if failure != nil {
				b.results.addFailure(of, run+1, failure)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", of.title(), err)
			}
		}
	}
	return nil
}

// takeTurn is the turnFunc that uses the lab.
func (b *bench) takeTurn(ctx context.Context, of system) (failure, err error) {
	if err := b.warmUp(ctx, 20); err != nil { // the turn before may have restarted engines
		return nil, err
	}
	if own := b.Skep; of == baseline {
		b.Skep = b.baselineExe
		defer func() { b.Skep = own }()
	}
	t := &turn{bench: b, system: of}
	failure = t.run(ctx)
	return failure, t.close()
}

// warmUp starts and removes containers, because the first ones of an engine take longer.
func (b *bench) warmUp(ctx context.Context, containers int) error {
	return errors.Join(startContainers(ctx, b.swarm.Nodes, service{replicas: containers}), b.resetEngines(ctx))
}
