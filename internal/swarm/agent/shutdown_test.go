package agent_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// machine is a node with a replica and a task of a global service.
type machine struct {
	*agent.Agent
	manager *fakeManager
	cutOff  atomic.Bool
	stored  atomic.Pointer[swarmv1.Node]
}

func startMachine(t *testing.T, engine executor.Executor) *machine {
	t.Helper()
	m := &machine{manager: newFakeManager(t)}
	m.Agent = agent.New(agent.Config{
		Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			if m.cutOff.Load() {
				return nil, nil, errors.New("no route to host")
			}
			conn, err := m.manager.pipe.Connect()
			return conn, func(bool) { _ = conn.Close() }, err
		},
		Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
			return &swarmv1.NodeDescription{Hostname: "n1", Engine: &swarmv1.EngineDescription{EngineVersion: "28"}}, nil
		},
		Messages: func(message *swarmv1.SessionMessage) { m.stored.Store(message.GetNode()) },
		Executor: engine,
	})
	var goroutine sync.WaitGroup
	goroutine.Go(func() { _ = m.Run(t.Context()) })
	t.Cleanup(goroutine.Wait)
	shipper := newTask("shipper")
	shipper.Slot = 0
	m.manager.change("n1", func(w *fakeNode) { w.assign(newTask("db")); w.assign(shipper) })
	m.manager.waitFor(t, "n1", allRun)
	return m
}

func TestShutDown_stopsReplicasAndThenGlobalTasksIfTheManagersDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := sim.New(sim.Timing{Stop: func() time.Duration { return time.Minute }})
		m := startMachine(t, engine)
		ended := make(chan error, 1)
		go func() { ended <- m.ShutDown(t.Context()) }()
		wantAfter := func(d time.Duration, stage extension.Shutdown, tasks ...string) {
			t.Helper()
			<-time.After(d)
			got, reported := slices.Sorted(slices.Values(engine.Running())), extension.ShutdownOf(m.stored.Load())
			if !slices.Equal(got, tasks) || reported != stage {
				t.Errorf("%q run in the stage %q, want %q in %q", got, reported, tasks, stage)
			}
		}
		wantAfter(110*time.Second, extension.ShutdownMoving, "db", "shipper")
		wantAfter(100*time.Second, extension.ShutdownStopping, "shipper")
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		m.manager.change("n1", func(w *fakeNode) { w.assign(newTask("late")) })
		wantAfter(time.Second, extension.ShutdownStopping)
	})
}

func TestShutDown_doesNotWaitForManagersThatAreAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := sim.New(sim.Timing{})
		m := startMachine(t, engine)
		m.cutOff.Store(true)
		m.Refresh()
		began := time.Now()
		if err := m.ShutDown(t.Context()); err != nil || len(engine.Running()) > 0 || time.Since(began) > 20*time.Second {
			t.Errorf("after %s, the error is %v and %q run", time.Since(began), err, engine.Running())
		}
	})
}

func TestShutDown_doesNotWaitForAnEngineThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMachine(t, &failingEngine{Executor: sim.New(sim.Timing{}), up: time.Now().Add(time.Hour)})
		began := time.Now()
		if err := m.ShutDown(t.Context()); err == nil || time.Since(began) > time.Second {
			t.Errorf("after %s, the error is %v", time.Since(began), err)
		}
	})
}
