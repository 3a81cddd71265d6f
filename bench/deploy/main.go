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

	"github.com/skep/skep/bench/labswarm"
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

	dir   string
	swarm *labswarm.Swarm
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
	b.swarm, err = labswarm.Start(ctx, labswarm.Config{Name: "bdep", Exe: b.exe, Dir: b.dir})
	defer func() { err = errors.Join(err, b.swarm.Remove(), os.RemoveAll(b.dir)) }()
	if err != nil {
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
	if err := labswarm.Retry(ctx, b.checkTasks); err != nil {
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

// writeStack pushes the images and returns the path of the Compose file.
func (b *bench) writeStack(ctx context.Context) (string, error) {
	layer, err := labswarm.HelloLayer(ctx, b.dir)
	if err != nil {
		return "", err
	}
	text := []byte("services:\n")
	for i := range b.services {
		err := b.swarm.Registry.Push(ctx, "hello", strconv.Itoa(i), registry.Image{Layers: []registry.Layer{layer}})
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
	tasks, err := labtest.Tasks(b.swarm.Hosts[0])
	if err != nil {
		return err
	}
	tasks = slices.DeleteFunc(tasks, func(task labtest.Task) bool { return task.State != "running" })
	if want := 2 * b.services * b.replicas; len(tasks) != want {
		return fmt.Errorf("%d of %d tasks run", len(tasks), want)
	}
	return nil
}

func (b *bench) output(ctx context.Context, command ...string) (string, error) {
	return b.swarm.Output(exec.CommandContext(ctx, command[0], command[1:]...))
}
