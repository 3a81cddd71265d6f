// Package network measures the swarm's networks and compares them with their components and with Docker's
// networks.
//
// It has four sections; -only selects one:
//
//	paths     throughput and latency of paths to a container
//	rules     duration of one change in a table of 10,000 services
//	scale     what a node needs for 1,000 services with 10 tasks each
//	networks  what a node needs to be in 200 networks
//
// With -paths, only some paths are measured: -only paths -paths encrypted.
//
// Paths and networks start a lab of real engines with skep daemons; rules and scale use their own
// network namespaces. Everything is removed at the end.
package network

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
)

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.rounds, "rounds", 11, "number of measurements of each path, and of complete updates")
	flags.DurationVar(&b.time, "time", time.Second/2, "duration of each latency and throughput measurement")
	flags.StringVar(&b.only, "only", "", "measure one `section`: "+strings.Join(names(), ", "))
	flags.StringVar(&b.pathFilter, "paths", "", "measure only the paths with this `text` in their names")
	scenario.CountVar(flags, &b.networks, "networks", 200, "number of networks of a node")
	env.SkepFlag(flags)
	return b.run
}

type bench struct {
	*scenario.Env
	rounds, networks int
	time             time.Duration
	only             string
	pathFilter       string
}

type section struct {
	name    string
	measure func(*bench, context.Context) error
}

var sections = []section{
	{"paths", (*bench).paths},
	{"rules", (*bench).rules},
	{"scale", (*bench).scale},
	{"networks", (*bench).inNetworks},
}

func names() []string {
	var all []string
	for _, s := range sections {
		all = append(all, s.name)
	}
	return all
}

func (b *bench) run(ctx context.Context) error {
	if b.only != "" && !slices.Contains(names(), b.only) {
		return fmt.Errorf("there is no section %q: name one of %s", b.only, strings.Join(names(), ", "))
	}
	if b.time <= 0 {
		return errors.New("-time must be more than 0")
	}
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	fmt.Printf("%s, on %s.\n\nLoad average at the start: %s.\n",
		process.Machine(), time.Now().Format("2 January 2006, 15:04"), process.LoadAverage())
	for _, s := range sections {
		if b.only != "" && b.only != s.name {
			continue
		}
		began := time.Now()
		if err := s.measure(b, ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		note("%s took %s", s.name, time.Since(began).Round(time.Second))
	}
	fmt.Printf("\nLoad average at the end: %s.\n", process.LoadAverage())
	return nil
}

// note prints a progress message.
func note(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
