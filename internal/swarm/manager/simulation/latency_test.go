package simulation

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file measures latency under load for bench/check. Processors and engines take no time, so the figures
// consist of round trips, commits and skep's own waits, and do not depend on the machine.

var figures = flag.Bool("figures", false, "measure latency under load, and print it for bench/check")

const (
	loadedNodes = 250
	// On average a message takes 1 ms, and a commit 3 ms: a message to the followers, their sync, and the answer.
	loadedLatency, loadedCommitDelay = 2 * time.Millisecond, 6 * time.Millisecond

	burstServices, burstReplicas = 200, 25
	burstInterval                = 10 * time.Millisecond // between two services
	burstWriters                 = 8

	updateReplicas, updateParallelism = 400, 20

	// loadedRuns is the number of runs of which the median is reported.
	loadedRuns = 3
)

func TestFigures_ofBurst(t *testing.T) {
	printMedians(t, func(w *loadedSwarm) map[string]float64 {
		before := w.network.assignments.Load()
		stopWriting := w.startWriters()
		created := map[string]time.Time{}
		var requests sync.WaitGroup
		for i := range burstServices {
			time.Sleep(burstInterval)
			name := fmt.Sprint("s", i)
			created[name] = time.Now()
			requests.Go(func() { w.createReplicated(name, burstReplicas) })
		}
		lastRequest := time.Now()
		requests.Wait()
		var first, all []time.Duration
		for name, at := range created {
			started := w.awaitStarts(name, burstReplicas)
			first = append(first, started[0].Sub(at))
			all = append(all, started[burstReplicas-1].Sub(lastRequest))
		}
		return map[string]float64{
			"Burst/first_task_p50 1 %.1f virtual-ms":         milliseconds(percentile(first, 50)),
			"Burst/all_run_after_the_last 1 %.1f virtual-ms": milliseconds(slices.Max(all)),
			"Burst/write_p99 1 %.1f virtual-ms":              milliseconds(percentile(stopWriting(), 99)),
			"Burst/assignments 1 %.0f messages/burst":        float64(w.network.assignments.Load() - before),
		}
	})
}

func TestFigures_ofRollingUpdate(t *testing.T) {
	printMedians(t, func(w *loadedSwarm) map[string]float64 {
		id := w.createReplicated("old", updateReplicas)
		w.awaitStarts("old", updateReplicas)
		time.Sleep(5 * time.Second)
		s := w.leader.store.View().Services.Get(id)
		spec := proto.CloneOf(s.GetSpec())
		spec.GetTask().GetContainer().Image = "new"
		began := time.Now()
		_, err := w.leader.control.UpdateService(w.t.Context(), &swarmv1.UpdateServiceRequest{
			ServiceId: id, ServiceVersion: s.GetMeta().GetVersion(), Spec: spec,
		})
		if err != nil {
			w.t.Fatal(err)
		}
		took := w.awaitStarts("new", updateReplicas)[updateReplicas-1].Sub(began)
		return map[string]float64{"RollingUpdate 1 %.1f virtual-ms": milliseconds(took)}
	})
}

// printMedians runs measure in several swarms. The keys of its result are the formats of benchmark lines.
func printMedians(t *testing.T, measure func(*loadedSwarm) map[string]float64) {
	if !*figures {
		t.Skip("needs -figures; make bench-check runs it")
	}
	all := map[string][]float64{}
	for seed := range uint64(loadedRuns) {
		synctest.Test(t, func(t *testing.T) {
			for format, value := range measure(startLoadedSwarm(t, seed)) {
				all[format] = append(all[format], value)
			}
		})
	}
	for format, values := range all {
		fmt.Printf("Benchmark"+format+"\n", percentile(values, 50))
	}
}

func percentile[T float64 | time.Duration](values []T, percent int) T {
	return slices.Sorted(slices.Values(values))[len(values)*percent/100]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// loadedSwarm is a large swarm without faults, in which no invariants are checked.
type loadedSwarm struct {
	*simulatedSwarm
	t      *testing.T
	leader *manager

	mu     sync.Mutex
	starts map[string][]time.Time // when tasks were committed as running, by image; guarded by mu
}

// startLoadedSwarm returns a swarm with ready nodes. It stops at the end of the test.
func startLoadedSwarm(t *testing.T, seed uint64) *loadedSwarm {
	w := &loadedSwarm{t: t, starts: map[string][]time.Time{}, simulatedSwarm: &simulatedSwarm{
		rng: newRNG(seed, "fate"), network: newNetwork(newRNG(seed, "network")),
	}}
	w.network.slow(loadedLatency)
	w.log = newRaftLog(newRNG(seed, "log"), w.recordStarts)
	w.log.commitDelay, w.log.reliable = loadedCommitDelay, true
	log := slog.New(slog.DiscardHandler)
	for i := range 3 {
		w.managers = append(w.managers, newManager(fmt.Sprint("m", i+1), w.members, log))
	}
	w.leader = w.managers[0]
	w.leader.engines = newStorage(newRNG(seed, "storage"), nil, w.network).newClient(w.leader.id)
	w.leader.lead(w.log)
	w.bootstrap(w.leader, false)
	var agents sync.WaitGroup
	t.Cleanup(func() {
		agents.Wait()
		w.stop()
	})
	for i := range loadedNodes {
		n := &node{id: fmt.Sprint("n", i+1), swarm: w.simulatedSwarm, rng: newRNG(seed, fmt.Sprint("agent ", i))}
		err := w.leader.store.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(newNode(n.id)) })
		if err != nil {
			t.Fatal(err)
		}
		a := agent.New(agent.Config{
			Connect:  n.connect,
			Describe: func(context.Context) (*swarmv1.NodeDescription, error) { return describe(n.id), nil },
			Messages: func(*swarmv1.SessionMessage) {},
			Executor: sim.New(sim.Timing{}), Logger: log,
		})
		agents.Go(func() {
			if err := a.Run(t.Context()); t.Context().Err() == nil {
				t.Errorf("the agent of %s has ended: %v", n.id, err)
			}
		})
	}
	time.Sleep(5 * time.Second)
	return w
}

func (w *loadedSwarm) recordStarts(c *store.Commit) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range c.Events {
		t, _ := e.Object.(*swarmv1.Task)
		old, _ := e.Old.(*swarmv1.Task)
		if tasks.Running(t) && !tasks.Running(old) {
			w.starts[behaviour(t)] = append(w.starts[behaviour(t)], time.Now())
		}
	}
}

// awaitStarts blocks until n tasks of an image have started, and returns their times in order.
func (w *loadedSwarm) awaitStarts(image string, n int) []time.Time {
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		w.mu.Lock()
		started := w.starts[image]
		w.mu.Unlock()
		if len(started) >= n {
			return started
		}
		if time.Now().After(end) {
			w.t.Fatalf("%d of %d tasks of %s have started", len(started), n, image)
		}
	}
}

// createReplicated creates a service with an image of the same name, and returns its ID.
func (w *loadedSwarm) createReplicated(name string, replicas uint64) string {
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: name}}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
		Update:      &swarmv1.UpdateConfig{Parallelism: updateParallelism},
	}
	created, err := w.leader.control.CreateService(w.t.Context(), &swarmv1.CreateServiceRequest{Spec: spec})
	if err != nil {
		w.t.Error(err)
	}
	return created.GetService().GetId()
}

// startWriters starts users that create configs. stop ends them, and returns how long each request has taken.
func (w *loadedSwarm) startWriters() (stop func() []time.Duration) {
	ctx, cancel := context.WithCancel(w.t.Context())
	took := make([][]time.Duration, burstWriters)
	var writers sync.WaitGroup
	for i := range took {
		writers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				began := time.Now()
				_, err := w.leader.control.CreateConfig(w.t.Context(), &swarmv1.CreateConfigRequest{Spec: &swarmv1.ConfigSpec{
					Annotations: &swarmv1.Annotations{Name: fmt.Sprintf("c%d-%d", i, len(took[i]))}, Data: []byte("text"),
				}})
				if err != nil {
					w.t.Error(err)
				}
				took[i] = append(took[i], time.Since(began))
			}
		})
	}
	return func() []time.Duration {
		cancel()
		writers.Wait()
		return slices.Concat(took...)
	}
}
