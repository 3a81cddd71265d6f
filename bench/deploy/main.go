// Deploy measures how long skep deploy and docker stack deploy take for a stack that has not changed.
//
//	make setup-tests build; sudo go run ./bench/deploy
//
// It starts a lab with one manager of skep and a registry. Each command deploys the same file as a stack of its own,
// and then the commands take turns. Each service has its own tag, which all commands look up in the registry. Only
// skep deploy checks that the tasks run: docker stack deploy detaches. The table has the median, the shortest and
// the longest time.
//
// The goal is less than a second for 50 services. The lab is removed at the end.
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
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/registry"
)

// serviceFormat takes the number of a service, the registry and the number of replicas.
const serviceFormat = `  service%[1]d:
    image: %[2]s/hello:%[1]d
    command: /hello
    environment: {NUMBER: "%[1]d", MODE: production}
    deploy:
      replicas: %[3]d
      resources: {limits: {memory: 64M}}
`

func main() {
	var b bench
	flag.IntVar(&b.runs, "runs", 9, "number of measurements of each command")
	flag.IntVar(&b.services, "services", 50, "number of services in the stack")
	flag.IntVar(&b.replicas, "replicas", 1, "number of replicas of each service")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/deploy:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs, services, replicas int
	exe                      string

	dir      string
	host     string // of the manager, as in DOCKER_HOST
	lab      *lab.Lab
	registry *registry.Registry
	daemon   *exec.Cmd
}

// row is one of the measured commands.
type row struct {
	name    string
	command []string
	prints  string // if the stack is unchanged
	times   []time.Duration
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.runs < 1 || b.services < 1 || b.replicas < 0 {
		return errors.New("-runs and -services must be positive, and -replicas must not be negative")
	}
	b.exe, err = filepath.Abs(b.exe)
	if err != nil {
		return err
	}
	b.dir, err = os.MkdirTemp("", "bdep")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove(), os.RemoveAll(b.dir)) }()
	if err := b.startSwarm(ctx); err != nil {
		return err
	}
	file, err := b.writeStack(ctx)
	if err != nil {
		return err
	}
	const login, unchanged = "--with-registry-auth", "Nothing to change"
	skep := []string{b.exe, "deploy", login, "-f", file, "skep"}
	docker := []string{"docker", "stack", "deploy", login, "--detach", "-c", file, "docker"}
	for _, first := range [][]string{docker, skep} {
		if _, err := b.output(ctx, first...); err != nil {
			return err
		}
	}
	if err := retry(ctx, b.checkTasks); err != nil {
		return err
	}
	return b.measure(ctx, []*row{
		{name: "skep deploy", command: skep, prints: unchanged},
		{name: "skep deploy --dry-run", command: append(slices.Clip(skep), "--dry-run"), prints: unchanged},
		{name: "docker stack deploy", command: docker, prints: "Updating service"},
	})
}

func (b *bench) measure(ctx context.Context, rows []*row) error {
	for range b.runs {
		for _, r := range rows {
			began := time.Now()
			out, err := b.output(ctx, r.command...)
			if err != nil {
				return err
			}
			r.times = append(r.times, time.Since(began))
			if !strings.Contains(out, r.prints) {
				return fmt.Errorf("%s did not print %q:\n%s", r.name, r.prints, out)
			}
		}
	}
	fmt.Printf("| | %d unchanged services, %d tasks |\n|---|---|\n", b.services, b.services*b.replicas)
	for _, r := range rows {
		slices.Sort(r.times)
		median, shortest, longest := r.times[b.runs/2].Seconds(), r.times[0].Seconds(), r.times[b.runs-1].Seconds()
		fmt.Printf("| `%s` | %.2f s (%.2f–%.2f) |\n", r.name, median, shortest, longest)
	}
	return nil
}

// startSwarm starts the lab, the registry and the manager. The caller must call remove, also after an error.
func (b *bench) startSwarm(ctx context.Context) (err error) {
	b.lab, err = lab.New(lab.Config{
		Name: "bdep", Dir: filepath.Join(b.dir, "lab"), Exe: b.exe, DockerdFlags: []string{registry.EngineFlag},
	})
	if err != nil {
		return err
	}
	if err := b.lab.Up(ctx, 1); err != nil {
		return err
	}
	b.registry, err = registry.Start(ctx, b.lab, "bench")
	if err != nil {
		return err
	}
	machine, state := b.lab.Machines()[0], filepath.Join(b.dir, "state")
	b.host = "unix://" + state + ".sock"
	// It runs until remove: the context would end it before the lab.
	daemon := b.lab.Command(context.Background(), machine.Name, b.exe, "daemon", "-H", b.host, "--state-dir", state)
	if err := daemon.Start(); err != nil {
		return err
	}
	b.daemon = daemon
	if err := retry(ctx, func() error { return labtest.Get(b.host, "/_ping", nil) }); err != nil {
		return err
	}
	if _, err := b.output(ctx, "docker", "swarm", "init", "--advertise-addr", machine.Addr.String()); err != nil {
		return err
	}
	_, err = b.output(ctx, "docker", "login", "-u", registry.User, "-p", b.registry.Password(), registry.Host)
	return err
}

// writeStack pushes the images and returns the path of the Compose file.
func (b *bench) writeStack(ctx context.Context) (string, error) {
	exe := filepath.Join(b.dir, "hello")
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", exe, "./demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	content, err := os.ReadFile(exe)
	if err != nil {
		return "", err
	}
	layer, err := registry.NewLayer("hello", content)
	if err != nil {
		return "", err
	}
	text := []byte("services:\n")
	for i := range b.services {
		err := b.registry.Push(ctx, "hello", strconv.Itoa(i), registry.Image{Layers: []registry.Layer{layer}})
		if err != nil {
			return "", err
		}
		text = fmt.Appendf(text, serviceFormat, i, registry.Host, b.replicas)
	}
	file := filepath.Join(b.dir, "compose.yaml")
	return file, os.WriteFile(file, text, 0o600)
}

// checkTasks returns an error unless all tasks of both stacks run.
func (b *bench) checkTasks() error {
	tasks, err := labtest.Tasks(b.host)
	if err != nil {
		return err
	}
	tasks = slices.DeleteFunc(tasks, func(task labtest.Task) bool { return task.State != "running" })
	if want := 2 * b.services * b.replicas; len(tasks) != want {
		return fmt.Errorf("%d of %d tasks run", len(tasks), want)
	}
	return nil
}

// output runs a client of the manager, and returns all that it prints.
func (b *bench) output(ctx context.Context, command ...string) (string, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "DOCKER_CONFIG="+b.dir, "DOCKER_HOST="+b.host)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return string(out), nil
}

func (b *bench) remove() (err error) {
	if b.daemon != nil {
		err = b.daemon.Process.Signal(syscall.SIGTERM)
		_ = b.daemon.Wait() // it was terminated
	}
	if b.registry != nil {
		err = errors.Join(err, b.registry.Close())
	}
	if b.lab == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return errors.Join(err, b.lab.Down(ctx))
}

// retry calls try until it succeeds, for up to five minutes.
func retry(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
