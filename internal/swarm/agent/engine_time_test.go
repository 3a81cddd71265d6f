package agent_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

// failingEngine does not respond from the time down until the time up.
type failingEngine struct {
	*sim.Executor
	down, up time.Time
	hangs    bool // it accepts requests, and responds once it is up
}

func (e *failingEngine) Ping(ctx context.Context) error {
	if now := time.Now(); now.Before(e.down) || !now.Before(e.up) {
		return nil
	}
	if !e.hangs {
		return errors.New("connection refused")
	}
	select {
	case <-time.After(time.Until(e.up)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestAgent_hasNoSessionWhileItsEngineIsDown(t *testing.T) {
	for _, c := range []struct {
		name     string
		down, up time.Duration // since the agent's start
		hangs    bool
		alone    bool            // no other node could run the tasks
		halts    bool            // Config.Halted receives a value when the engine goes down
		sessions []time.Duration // when they begin and end, in turn, with a tolerance of 10 s
	}{
		{name: "an engine that restarts", down: time.Minute, up: 85 * time.Second, sessions: []time.Duration{0}},
		{name: "an engine that fails", down: time.Minute, up: time.Hour, sessions: []time.Duration{0, 90 * time.Second, time.Hour}},
		{name: "an engine that hangs", down: time.Minute, up: time.Hour, hangs: true, sessions: []time.Duration{0, 90 * time.Second, time.Hour}},
		{name: "a node that halts", down: time.Minute, up: time.Hour, halts: true, sessions: []time.Duration{0, time.Minute, time.Hour}},
		{name: "the only node halts", down: time.Minute, up: time.Hour, halts: true, alone: true, sessions: []time.Duration{0}},
		{name: "an engine that starts after the agent", up: 20 * time.Second, sessions: []time.Duration{0}},
		{name: "the engine of the only node", down: time.Minute, up: time.Hour, alone: true, sessions: []time.Duration{0}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, b := time.Now(), newFakeManager(t)
				var sessions []time.Duration
				var log strings.Builder
				halted := wake.New()
				if c.halts {
					time.AfterFunc(c.down, halted.Notify)
					time.AfterFunc(c.down+time.Second, halted.Notify)
				}
				a := agent.New(agent.Config{
					Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
						sessions = append(sessions, time.Since(start))
						conn, err := b.pipe.Connect()
						return conn, func(bool) { _ = conn.Close(); sessions = append(sessions, time.Since(start)) }, err
					},
					Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
						return &swarmv1.NodeDescription{Hostname: "n1"}, nil
					},
					Messages:    func(*swarmv1.SessionMessage) {},
					Executor:    &failingEngine{Executor: sim.New(sim.Timing{}), down: start.Add(c.down), up: start.Add(c.up), hangs: c.hangs},
					Replaceable: func() bool { return !c.alone },
					Halted:      halted,
					Logger:      slog.New(slog.NewTextHandler(&log, nil)),
				})
				ctx, stop := context.WithCancel(t.Context())
				var running sync.WaitGroup
				running.Go(func() { _ = a.Run(ctx) })
				time.Sleep(2 * time.Hour)
				synctest.Wait()
				if !slices.EqualFunc(sessions, c.sessions, func(got, want time.Duration) bool { return got >= want && got < want+10*time.Second }) {
					t.Errorf("sessions began and ended at %v, want %v", sessions, c.sessions)
				}
				if lines := strings.Count(log.String(), "\n"); lines != len(c.sessions)-1 {
					t.Errorf("the log has %d lines, want one when a session ends and one when the next begins:\n%s", lines, &log)
				}
				stop()
				running.Wait()
			})
		})
	}
}
