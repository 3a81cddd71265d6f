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
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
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

	dir     string
	lab     *lab.Lab
	daemons []*exec.Cmd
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
	b.lab, err = lab.New(lab.Config{Name: "boa", Dir: filepath.Join(b.dir, "lab"), Exe: b.exe, Images: []string{tar}})
	if err != nil {
		return err
	}
	defer func() {
		for _, cmd := range b.daemons {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			_ = cmd.Wait() // it was terminated
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err = errors.Join(err, b.lab.Down(ctx))
	}()
	if err := b.lab.Up(ctx, 2); err != nil {
		return err
	}
	manager, err := b.found(ctx)
	if err != nil {
		return err
	}
	defer manager.Close()
	engine, err := client.New(client.WithHost(b.lab.Machines()[1].Host()))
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

// startDaemon starts a program on a machine. It runs until the end of the benchmark: a context would end
// it before the lab.
func (b *bench) startDaemon(machine, program string, args ...string) error {
	cmd := b.lab.Command(context.Background(), machine, program, args...)
	if err := cmd.Start(); err != nil {
		return err
	}
	b.daemons = append(b.daemons, cmd)
	return nil
}

// found creates a swarm of both machines, and starts the containers on the second one.
func (b *bench) found(ctx context.Context) (*client.Client, error) {
	machines := b.lab.Machines()
	var nodes []*client.Client
	for _, m := range machines {
		host := "unix://" + filepath.Join(b.dir, m.Name+".sock")
		if err := b.startDaemon(m.Name, b.exe, "daemon", "-H", host, "--state-dir", filepath.Join(b.dir, m.Name)); err != nil {
			return nil, err
		}
		api, err := client.New(client.WithHost(host))
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, api)
		if err := until(ctx, func() error { _, err := api.Ping(ctx, client.PingOptions{}); return err }); err != nil {
			return nil, err
		}
	}
	manager, worker := nodes[0], nodes[1]
	defer worker.Close()
	at := machines[0].Addr.String()
	if _, err := manager.SwarmInit(ctx, client.SwarmInitOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: at}); err != nil {
		return manager, err
	}
	is, err := manager.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return manager, err
	}
	if _, err := worker.SwarmJoin(ctx, client.SwarmJoinOptions{RemoteAddrs: []string{at + ":2377"}, JoinToken: is.Swarm.JoinTokens.Worker}); err != nil {
		return manager, err
	}
	for name, cmd := range map[string][]string{box: {"tiny", "sleep"}, talker: {"tiny", "spam", fmt.Sprint(lines)}} {
		if err := until(ctx, func() error { return runOn(ctx, manager, machines[1].Name, name, cmd) }); err != nil {
			return manager, err
		}
	}
	wait := manager.ContainerWait(ctx, talker, client.ContainerWaitOptions{})
	select {
	case err = <-wait.Error:
	case <-wait.Result:
	}
	return manager, err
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

// until retries for up to a minute.
func until(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
