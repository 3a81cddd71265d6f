// Network measures the swarm's networks and compares them with their components and with Docker's
// networks:
//
//	make build && sudo go run ./bench/network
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
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 {
		if do, ok := parts[os.Args[1]]; ok {
			if err := do(os.Args[2:]); err != nil {
				fail(err)
			}
			return
		}
	}
	b := bench{}
	flag.IntVar(&b.rounds, "rounds", 11, "number of measurements of each path, and of complete updates")
	flag.DurationVar(&b.time, "time", time.Second/2, "duration of each latency and throughput measurement")
	flag.StringVar(&b.only, "only", "", "measure one `section`: "+strings.Join(names(), ", "))
	flag.StringVar(&b.pathFilter, "paths", "", "measure only the paths with this `text` in their names")
	flag.IntVar(&b.networks, "networks", 200, "number of networks of a node")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx); err != nil {
		fail(err)
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "bench/network:", err)
	os.Exit(1)
}

// parts are the subcommands that run in separate processes.
var parts = map[string]func([]string) error{"enter": enter, "serve": serve, "load": load, "node": runNode}

type bench struct {
	rounds, networks int
	time             time.Duration
	only, exe        string
	pathFilter       string

	self string // path of this program
	dir  string
}

type section struct {
	name    string
	measure func(*bench, context.Context) (report, error)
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

func (b *bench) run(ctx context.Context) (err error) {
	if b.only != "" && !slices.Contains(names(), b.only) {
		return fmt.Errorf("there is no section %q: name one of %s", b.only, strings.Join(names(), ", "))
	}
	if b.rounds < 1 || b.networks < 1 || b.time <= 0 {
		return errors.New("-rounds, -networks and -time must be more than 0")
	}
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	if b.exe, err = filepath.Abs(b.exe); err != nil {
		return err
	}
	if _, err := os.Stat(b.exe); err != nil {
		return fmt.Errorf("%w; make build makes it", err)
	}
	if b.self, err = os.Executable(); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "bnw"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	fmt.Printf("%s\n\nLoad average at the start: %s.\n", machine(), loadAverage())
	for _, s := range sections {
		if b.only != "" && b.only != s.name {
			continue
		}
		began := time.Now()
		r, err := s.measure(b, ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		r.print(os.Stdout)
		note("%s took %s", s.name, time.Since(began).Round(time.Second))
	}
	fmt.Printf("\nLoad average at the end: %s.\n", loadAverage())
	return nil
}

// note prints a progress message.
func note(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
