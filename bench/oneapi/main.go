// Oneapi measures the cost of reaching a container through a manager of a swarm instead of the
// socket of its own engine.
//
//	make build; sudo go run ./bench/oneapi
//
// It starts a lab of two machines, each with a Docker Engine and a `skep daemon`: a manager, and a
// worker with the container. A third way is a relay that only encrypts and decrypts (relay.go). All
// are measured alternately in one run. The lab is removed at the end.
//
// The goals are 75 % of the throughput of the engine's socket, and 5 ms until the first byte of
// logs. On two processors even the relay misses the first, because it shares them with the client and
// the engine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/internal/lab/labtest"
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

func main() {
	if len(os.Args) == 4 && os.Args[1] == "relay" { // see startRelay
		fmt.Fprintln(os.Stderr, "bench/oneapi: relay:", relay(os.Args[2], os.Args[3]))
		os.Exit(1)
	}
	var b bench
	flag.IntVar(&b.runs, "runs", 3, "number of measurements of each path")
	flag.IntVar(&b.size, "size", 128, "MiB per transfer")
	flag.IntVar(&b.parallel, "parallel", 500, "number of concurrent execs")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.StringVar(&b.only, "only", "", "measure only the figures with this text in their name")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench/oneapi:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs, size, parallel int
	exe, only            string

	dir   string
	swarm *labswarm.Swarm
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.exe, err = filepath.Abs(b.exe); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "boa"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	tar, err := b.saveImage(ctx)
	if err != nil {
		return err
	}
	b.swarm, err = labswarm.Start(ctx, labswarm.Config{
		Name: "boa", Exe: b.exe, Dir: b.dir, Workers: 1, Images: []string{tar}, WithoutRegistry: true,
	})
	defer func() { err = errors.Join(err, b.swarm.Remove()) }()
	if err != nil {
		return err
	}
	manager, err := client.New(client.WithHost(b.swarm.Hosts[0]))
	if err != nil {
		return err
	}
	defer manager.Close()
	worker := b.swarm.Lab.Machines()[1]
	if err := startContainers(ctx, manager, worker.Name); err != nil {
		return err
	}
	engine, err := client.New(client.WithHost(worker.Host()))
	if err != nil {
		return err
	}
	defer engine.Close()
	relayed, err := b.startRelay(ctx)
	if err != nil {
		return err
	}
	defer relayed.Close()
	return b.compare(ctx, engine, relayed, manager)
}

func (b *bench) saveImage(ctx context.Context) (tar string, err error) {
	exe, tar := filepath.Join(b.dir, "tiny"), filepath.Join(b.dir, "tiny.tar")
	build := exec.CommandContext(ctx, "go", "build", "-o", exe, "./"+program)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the container's program: %w\n%s", err, out)
	}
	text, err := os.ReadFile(exe)
	if err != nil {
		return "", err
	}
	return tar, labtest.SaveImage(tar, map[string][]byte{"bin/tiny": text}, image)
}

// startContainers starts the containers on a node, and waits until talker has written its output.
func startContainers(ctx context.Context, manager *client.Client, node string) error {
	for name, cmd := range map[string][]string{box: {"tiny", "sleep"}, talker: {"tiny", "spam", fmt.Sprint(lines)}} {
		if err := labswarm.Retry(ctx, func() error { return runOn(ctx, manager, node, name, cmd) }); err != nil {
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

func runOn(ctx context.Context, api *client.Client, node, name string, cmd []string) error {
	_, err := api.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: name, Config: &container.Config{Image: image, Cmd: cmd, Env: []string{"constraint:node==" + node}},
	})
	if err != nil {
		return err
	}
	_, err = api.ContainerStart(ctx, name, client.ContainerStartOptions{})
	return err
}
