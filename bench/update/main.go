// Update measures for how long a service with one replica is unavailable in a stop-first update to an image that
// is slow to pull, with skep and with Docker's swarm mode.
//
//	make setup-tests build; sudo go run ./bench/update
//
// For each row, it starts a lab with a manager that runs no tasks, a worker, and a registry. Its responses are
// throttled. A client in the LAN requests the published port of one node every 10 ms, each time with a new
// connection. "unavailable" is the longest time between two responses. "update" is the time from the command to
// the first response of the new task, and includes the pull. Docker's port is published in host mode only, since
// its ingress needs IPVS, which not every kernel has.
//
// The goal is less than 3 s with a pull of 20 s. The labs are removed at the end.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/test/registry"
)

const (
	// layerSize is the size in bytes of the layer that each release adds.
	layerSize = 4 << 20
	port      = 8080
)

func main() {
	var b bench
	flag.IntVar(&b.runs, "runs", 3, "number of updates")
	flag.DurationVar(&b.pull, "pull", 20*time.Second, "how long the pull of a release takes")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/update:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs int
	pull time.Duration
	exe  string

	dir     string
	dockerd string
	hello   registry.Layer // the program of all releases
}

// swarm is a manager and a worker.
type swarm struct {
	*labswarm.Swarm
	entry int // the index of the machine that the client requests
}

// row is one of the measured setups.
type row struct {
	name     string
	mode     string // of the published port
	withSkep bool
	entry    int // the machine that the client requests: 0 is the manager
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.runs < 1 || b.pull <= 0 {
		return errors.New("-runs and -pull must be positive")
	}
	b.exe, err = filepath.Abs(b.exe)
	if err != nil {
		return err
	}
	b.dir, err = os.MkdirTemp("", "bup")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	b.hello, err = labswarm.HelloLayer(ctx, b.dir)
	if err != nil {
		return err
	}
	b.dockerd, err = pullingEngine(b.dir)
	if err != nil {
		return err
	}
	fmt.Println("| | port | unavailable | update |\n|---|---|---|---|")
	for _, r := range []row{
		{"skep, through another node", "ingress", true, 0},
		{"skep, at the task's node", "ingress", true, 1},
		{"skep", "host", true, 1},
		{"Docker's swarm mode", "host", false, 1},
	} {
		gaps, updates, err := b.measure(ctx, r)
		if err != nil {
			return fmt.Errorf("%s, mode=%s: %w", r.name, r.mode, err)
		}
		fmt.Printf("| %s | %s | %s | %s |\n", r.name, r.mode, summary(gaps), summary(updates))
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

// measure returns, for each update in a new swarm, the longest time without a response and its duration.
func (b *bench) measure(ctx context.Context, r row) (gaps, updates []time.Duration, err error) {
	dir := filepath.Join(b.dir, "swarm")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, nil, err
	}
	s := &swarm{entry: r.entry}
	s.Swarm, err = labswarm.Start(ctx, labswarm.Config{
		Name: "bup", Exe: b.exe, Dir: dir, Workers: 1, Dockerd: b.dockerd, WithoutSkep: !r.withSkep,
		InitFlags: []string{"--availability", "pause"},
	})
	defer func() { err = errors.Join(err, s.Remove(), os.RemoveAll(dir)) }()
	if err != nil {
		return nil, nil, err
	}
	image, err := b.push(ctx, s, 0)
	if err != nil {
		return nil, nil, err
	}
	_, err = s.Docker(ctx, "service", "create", "--detach", "--name", "web", "--with-registry-auth",
		"--update-order", "stop-first", "--publish", fmt.Sprintf("mode=%s,published=%d,target=80", r.mode, port),
		image, "/hello")
	if err != nil {
		return nil, nil, err
	}
	if err := s.Registry.SetFault(ctx, registry.Fault{Rate: max(1, int(layerSize/b.pull.Seconds()))}); err != nil {
		return nil, nil, err
	}
	for release := 1; release <= b.runs; release++ {
		image, err := b.push(ctx, s, release)
		if err != nil {
			return nil, nil, err
		}
		gap, took, err := s.watchUpdate(ctx, image, b.pull+2*time.Minute)
		if err != nil {
			return nil, nil, err
		}
		gaps, updates = append(gaps, gap), append(updates, took)
	}
	return gaps, updates, nil
}

// push pushes a release and returns its name.
func (b *bench) push(ctx context.Context, s *swarm, release int) (string, error) {
	layer, err := registry.RandomLayer(layerSize)
	if err != nil {
		return "", err
	}
	tag, image := strconv.Itoa(release), registry.Image{Layers: []registry.Layer{b.hello, layer}}
	return registry.Host + "/web:" + tag, s.Registry.Push(ctx, "web", tag, image)
}

// summary returns the median, the shortest and the longest of the times.
func summary(times []time.Duration) string {
	slices.Sort(times)
	median, longest := times[len(times)/2], times[len(times)-1]
	return fmt.Sprintf("%.1f s (%.1f–%.1f)", median.Seconds(), times[0].Seconds(), longest.Seconds())
}
