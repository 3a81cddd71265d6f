// Services compares skep with the swarm mode of Docker Engine: on the same engines, alternately, in
// repeated runs.
//
//	sudo go run ./bench/services -runs 5
//
// It starts a lab of five machines, each with a Docker Engine: three managers and two workers, all
// of which run tasks. The engines form a swarm by themselves, and alternately through a `skep
// daemon` next to each of them. The engines alone, with as many containers and no swarm, show how
// much of the time is the start of containers. The lab is removed at the end.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab"
)

func main() {
	var b bench
	flag.IntVar(&b.runs, "runs", 5, "number of measurements of each system")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.StringVar(&b.only, "only", "", "measure only skep or docker")
	flag.BoolVar(&b.short, "short", false, "measure only the creation of 100 replicas")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench/services:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs      int
	exe, only string
	short     bool

	dir  string
	lab  *lab.Lab
	seen table
}

const machines = 5

func (b *bench) run(ctx context.Context) (err error) {
	if b.exe, err = filepath.Abs(b.exe); err != nil {
		return err
	}
	if _, err := os.Stat(b.exe); err != nil {
		return fmt.Errorf("%w; make build makes it", err)
	}
	if b.dir, err = os.MkdirTemp("", "bsv"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	images, err := saveImages(ctx, b.dir)
	if err != nil {
		return err
	}
	b.lab, err = lab.New(lab.Config{Name: "bsv", Dir: filepath.Join(b.dir, "lab"), Exe: b.exe, Images: []string{images}})
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err = errors.Join(err, b.lab.Down(ctx))
	}()
	if err := b.lab.Up(ctx, machines); err != nil {
		return err
	}
	// Warm up: the first containers of an engine take longer.
	if _, err := b.plain(ctx, 10*machines); err != nil {
		return err
	}
	for run := range b.runs {
		for _, variant := range []string{docker, skep} {
			if b.only != "" && b.only != variant {
				continue
			}
			fmt.Fprintf(os.Stderr, "run %d of %d: %s\n", run+1, b.runs, variant)
			if err := b.measure(ctx, variant); err != nil {
				return fmt.Errorf("%s: %w", variant, err)
			}
		}
		fmt.Fprintf(os.Stderr, "run %d of %d: the engines alone\n", run+1, b.runs)
		if err := b.measureEngines(ctx); err != nil {
			return fmt.Errorf("the engines alone: %w", err)
		}
	}
	b.seen.print(os.Stdout)
	return nil
}
