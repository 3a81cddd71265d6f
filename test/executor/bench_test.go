//go:build linux

package executor_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

// roundSize is the number of containers in a round.
const roundSize = 30

// BenchmarkStart starts 30 containers with different degrees of parallelism, as
// tasks and with plain engine requests. Both alternate, because the machine's
// speed varies: the meaningful figure is tasks/plain.
func BenchmarkStart(b *testing.B) {
	s := newTestEngine(b)
	for _, parallel := range []int{1, 4, 16} {
		b.Run(fmt.Sprintf("parallel=%d", parallel), func(b *testing.B) {
			var plain, tasks time.Duration
			for b.Loop() {
				plain += s.round(b, parallel, s.startPlain)
				tasks += s.round(b, parallel, s.startTask(b))
			}
			b.ReportMetric(plain.Seconds()/float64(b.N), "plain-s")
			b.ReportMetric(tasks.Seconds()/float64(b.N), "tasks-s")
			b.ReportMetric(tasks.Seconds()/plain.Seconds(), "tasks/plain")
		})
	}
}

// round returns how long it takes until all containers are running.
func (s *testEngine) round(b *testing.B, parallel int, start func(context.Context) error) time.Duration {
	var all errgroup.Group
	all.SetLimit(parallel)
	began := time.Now()
	for range roundSize {
		all.Go(func() error { return start(b.Context()) })
	}
	must(b, all.Wait())
	took := time.Since(began)
	list, err := s.engine.ContainerList(b.Context(), client.ContainerListOptions{})
	must(b, err)
	if len(list.Items) != roundSize {
		b.Fatalf("%d containers are running, want %d", len(list.Items), roundSize)
	}
	var removals errgroup.Group
	removals.SetLimit(4)
	for _, c := range list.Items {
		removals.Go(func() error {
			_, err := s.engine.ContainerRemove(b.Context(), c.ID, client.ContainerRemoveOptions{Force: true})
			return err
		})
	}
	must(b, removals.Wait())
	return took
}

func (s *testEngine) startPlain(ctx context.Context) error {
	made, err := s.engine.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: randomid.New(), Config: &container.Config{Image: tiny, Cmd: []string{"tiny", "sleep"}},
	})
	if err != nil {
		return err
	}
	_, err = s.engine.ContainerStart(ctx, made.ID, client.ContainerStartOptions{})
	return err
}

func (s *testEngine) startTask(b *testing.B) func(ctx context.Context) error {
	e, _ := s.executor(b, func(c *docker.Config) { c.PreferLocal = true }) // the lab has no registry
	return func(ctx context.Context) error {
		t := task("web", "sleep")
		if err := e.Prepare(ctx, t, nil); err != nil {
			return err
		}
		if _, err := e.Start(ctx, t); err != nil {
			return err
		}
		_, _, err := e.Status(ctx, t)
		return err
	}
}
