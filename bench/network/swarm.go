package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// image has a program that only waits: containers are needed for their network namespaces, in which
// the load runs for all paths alike.
const (
	image   = "hello:1"
	program = "/hello"
)

// testSwarm is a lab of real engines in one swarm, formed by the skep daemons next to them.
// The first machine is its manager.
type testSwarm struct {
	*bench
	lab      *lab.Lab
	machines []*swarmNode
	running  []*exec.Cmd // in the order of their start
}

type swarmNode struct {
	lab.Machine
	socket string         // of the skep daemon
	api    *client.Client // of the daemon
	engine *client.Client
}

// newTestSwarm starts a cluster. The caller must close it, even after an error.
func (b *bench) newTestSwarm(ctx context.Context, size int) (*testSwarm, error) {
	t := &testSwarm{bench: b}
	tar, err := b.saveImage(ctx)
	if err != nil {
		return t, err
	}
	t.lab, err = lab.New(lab.Config{Name: "bnw", Dir: filepath.Join(b.dir, "lab"), Exe: b.exe, Images: []string{tar}})
	if err != nil {
		return t, err
	}
	if err := t.lab.Up(ctx, size); err != nil {
		return t, err
	}
	for _, m := range t.lab.Machines() {
		n := &swarmNode{Machine: m, socket: filepath.Join(b.dir, m.Name+".sock")}
		t.machines = append(t.machines, n)
		host, state := "unix://"+n.socket, filepath.Join(b.dir, m.Name)
		if _, err := t.start(m.Name, b.exe, "daemon", "-H", host, "--state-dir", state); err != nil {
			return t, err
		}
		if n.api, err = client.New(client.WithHost(host)); err != nil {
			return t, err
		}
		if n.engine, err = client.New(client.WithHost(m.Host())); err != nil {
			return t, err
		}
		if err := until(ctx, "skep answers on "+m.Name, func(ctx context.Context) error {
			_, err := n.api.Ping(ctx, client.PingOptions{})
			return err
		}); err != nil {
			return t, err
		}
	}
	return t, t.join(ctx)
}

func (b *bench) saveImage(ctx context.Context) (string, error) {
	exe, tar := filepath.Join(b.dir, "hello"), filepath.Join(b.dir, "hello.tar")
	build := exec.CommandContext(ctx, "go", "build", "-o", exe, "github.com/skep/skep/demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the program of the containers: %w\n%s", err, out)
	}
	text, err := os.ReadFile(exe)
	if err != nil {
		return "", err
	}
	return tar, labtest.SaveImage(tar, map[string][]byte{program[1:]: text}, image)
}

// start starts a program in a machine that runs until the cluster is closed, and returns the
// path of the file with its output.
func (t *testSwarm) start(machine, exe string, args ...string) (string, error) {
	log, err := os.CreateTemp(t.dir, machine+"-*.log")
	if err != nil {
		return "", err
	}
	defer log.Close()
	// It runs until close: a context would end the processes in another order.
	cmd := t.lab.Command(context.Background(), machine, exe, args...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return "", err
	}
	t.running = append(t.running, cmd)
	return log.Name(), nil
}

func (t *testSwarm) manager() *swarmNode { return t.machines[0] }

func (t *testSwarm) join(ctx context.Context) error {
	mgr := t.manager()
	if _, err := mgr.api.SwarmInit(ctx, client.SwarmInitOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: mgr.Addr.String()}); err != nil {
		return err
	}
	is, err := mgr.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	for _, n := range t.machines[1:] {
		if _, err := n.api.SwarmJoin(ctx, client.SwarmJoinOptions{
			ListenAddr: "0.0.0.0:2377", AdvertiseAddr: n.Addr.String(), RemoteAddrs: []string{mgr.Addr.String() + ":2377"}, JoinToken: is.Swarm.JoinTokens.Worker,
		}); err != nil {
			return fmt.Errorf("%s joins: %w", n.Name, err)
		}
	}
	return until(ctx, "all nodes are ready", func(ctx context.Context) error {
		list, err := mgr.api.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return err
		}
		ready := 0
		for _, m := range list.Items {
			if m.Status.State == swarm.NodeStateReady {
				ready++
			}
		}
		if ready < len(t.machines) {
			return fmt.Errorf("%d of %d", ready, len(t.machines))
		}
		return nil
	})
}

// close removes everything, including partially started machines.
func (t *testSwarm) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for _, cmd := range t.running {
		_ = cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, cmd := range t.running {
		late := time.AfterFunc(10*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait() // most are ended by the signal
		late.Stop()
	}
	for _, n := range t.machines {
		for _, c := range []*client.Client{n.api, n.engine} {
			if c != nil {
				c.Close()
			}
		}
	}
	var errs []error
	if t.lab != nil {
		errs = append(errs, t.lab.Down(ctx))
	}
	for _, n := range t.machines {
		errs = append(errs, os.RemoveAll(filepath.Join(t.dir, n.Name)))
	}
	return errors.Join(errs...)
}

// until waits until a check succeeds.
func until(ctx context.Context, what string, is func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		err := is(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w", what, errors.Join(ctx.Err(), err))
		case <-time.After(50 * time.Millisecond):
		}
	}
}
