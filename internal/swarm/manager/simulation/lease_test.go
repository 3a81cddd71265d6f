package simulation

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// fencedEngine is an engine with a lease.Keeper. Its fences outlive the agent, like those of a kernel.
type fencedEngine struct {
	*engine

	swarm *simulatedSwarm
	site  *site
	file  string // lease.Config.File
	// descriptionChanged tells the agent of a broken disk, or of a restart.
	descriptionChanged wake.Signal

	// Guarded by the storage's mu.
	keeper   *lease.Keeper
	process  context.Context      // done once skep has ended
	resumed  chan struct{}        // nil unless skep hangs
	fences   map[string]time.Time // when they close, by task ID
	admitted map[string]bool      // the tasks whose start has succeeded, so that they get clients
}

// newKeeper returns the Keeper of a process that runs until ctx is done.
func (e *fencedEngine) newKeeper(ctx context.Context) *lease.Keeper {
	k := lease.New(lease.Config{
		Ask: e.ask, AskWitness: e.askWitness, Fences: e, Engine: e, File: e.file, VouchFile: e.file + ".vouched",
		Probe: e.probe, DescriptionChanged: e.descriptionChanged.Notify,
	})
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	e.keeper = k
	e.process = ctx
	return k
}

func (e *fencedEngine) probe(context.Context, string) error {
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	if e.site.disks[e.node].isBroken {
		return lease.ErrBrokenDisk
	}
	return nil
}

// clearRunDir is called when the machine loses power.
func (e *fencedEngine) clearRunDir() {
	_ = os.Remove(e.file) // a node that never had a lease has none
}

// setHanging stops or continues all that skep does to fences and containers.
func (e *fencedEngine) setHanging(hangs bool) {
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	switch {
	case hangs && e.resumed == nil:
		e.resumed = make(chan struct{})
	case !hangs && e.resumed != nil:
		close(e.resumed)
		e.resumed = nil
	}
}

// proceed blocks while skep hangs, whatever the deadline of the call. It returns an error if skep has ended.
func (e *fencedEngine) proceed() error {
	e.site.mu.Lock()
	resumed := e.resumed
	process := e.process
	e.site.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-process.Done():
		}
	}
	return process.Err()
}

// travel blocks for as long as a message takes.
func (e *fencedEngine) travel(ctx context.Context) error {
	e.site.mu.Lock()
	lag := e.site.lag()
	e.site.mu.Unlock()
	return backoff.Sleep(ctx, lag+e.swarm.network.latency())
}

// ask gets an answer only through a manager that reaches a leader with a majority.
func (e *fencedEngine) ask(ctx context.Context) (*skepv1.LeasesResponse, error) {
	if err := e.travel(ctx); err != nil {
		return nil, err
	}
	w := e.swarm
	leader, _ := w.log.leading()
	if leader == nil || !slices.ContainsFunc(w.managers, func(m *manager) bool { return w.network.mayCall(e.node, m.id) }) {
		<-ctx.Done()
		return nil, errNoLeader
	}
	leader.leasesAsked.Note(e.node, time.Now())
	answer := tasksite.LeasesFor(w.log.committedStore.View(), e.node)
	if err := errors.Join(e.travel(ctx), e.proceed()); err != nil {
		return nil, err
	}
	return answer, nil
}

// askWitness loses some questions even without faults, except in a reliable swarm with a lease that two losses would end.
// A late answer still counts.
func (e *fencedEngine) askWitness(ctx context.Context, nodeID, leaseID string) bool {
	if e.travel(ctx) != nil {
		return false
	}
	e.site.mu.Lock()
	isLost := e.site.rng.IntN(8) == 0 && (e.site.faulty || e.site.lease >= localvolume.LeaseTime)
	arrives := e.site.disks[nodeID].online && e.swarm.network.mayCall(e.node, nodeID) && !isLost
	vouches := arrives && e.site.engines[nodeID].keeper.Vouches(e.node, leaseID)
	if vouches {
		e.site.counts[vouched]++
	}
	e.site.mu.Unlock()
	return errors.Join(e.travel(ctx), e.proceed()) == nil && vouches && e.swarm.network.mayCall(nodeID, e.node)
}

func (e *volumeEngines) ReadLeases(ctx context.Context, node, leaseID string) (none localvolume.LeaseReport, _ error) {
	var report localvolume.LeaseReport
	done := make(chan error, 1)
	_, err := call(ctx, e, node, 0, func(*disk) (any, error) {
		keeper := e.site.engines[node].keeper
		process := e.site.engines[node].process
		go func() {
			var err error
			report, err = keeper.Report(process, leaseID)
			done <- err
		}()
		return nil, nil
	})
	if err != nil {
		return none, err
	}
	select {
	case err := <-done:
		return report, err
	case <-time.After(time.Minute):
		return none, errNoAnswer(node)
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func (e *fencedEngine) HasDied(taskID string) bool {
	if e.containers()[taskID].GetJobIteration() != nil {
		return false
	}
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	return e.admitted[taskID] && !slices.Contains(e.Running(), taskID)
}

func (e *fencedEngine) IsPending(taskID string) bool {
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	return !e.admitted[taskID] && !slices.Contains(e.Running(), taskID)
}

// IsStuck is never true: a simulated engine hangs only as a whole.
func (e *fencedEngine) IsStuck(context.Context, string) bool { return false }

func (e *fencedEngine) RunsTasks() bool { return len(e.Running()) > 0 }

func (e *fencedEngine) Fence(_ context.Context, taskID string, until time.Time) error {
	return e.changeAccess(taskID, func() {
		if !e.isOpen(taskID) && time.Now().Before(until) {
			e.rules.transcript.logf("the fence of %.5s on %s opens again", taskID, e.node)
			e.site.counts[reopened]++
		}
		e.fences[taskID] = until
	})
}

func (e *fencedEngine) Unfence(_ context.Context, taskID string) error {
	return e.changeAccess(taskID, func() { delete(e.fences, taskID) })
}

// changeAccess calls change if a task runs, with the storage's mu held. All that lets a task serve passes through here.
// Only a task that does not run needs the engine.
func (e *fencedEngine) changeAccess(taskID string, change func()) error {
	if err := e.proceed(); err != nil {
		return err
	}
	if !slices.Contains(e.Running(), taskID) {
		return e.answers()
	}
	e.site.mu.Lock()
	defer e.site.mu.Unlock()
	if slices.Contains(e.Running(), taskID) {
		change()
		e.site.checkWriters(e)
	}
	return nil
}

func (e *fencedEngine) Start(ctx context.Context, t *swarmv1.Task) (readiness extension.Readiness, err error) {
	if err := e.proceed(); err != nil {
		return readiness, err
	}
	err = e.keeper.Start(ctx, t, func() (err error) {
		e.site.locked(func() {
			if !slices.Contains(e.Running(), t.GetId()) {
				e.site.checkAtHome(e, t, "starts with")
			}
		})
		readiness, err = e.engine.Start(ctx, t)
		return err
	})
	if err != nil {
		return readiness, err
	}
	return readiness, e.changeAccess(t.GetId(), func() { e.admitted[t.GetId()] = true })
}

// Stop lets the task acknowledge a last write.
func (e *fencedEngine) Stop(ctx context.Context, t *swarmv1.Task) error {
	if err := e.answers(); err != nil {
		return err
	}
	if err := e.changeAccess(t.GetId(), func() { e.site.writeTo(e) }); err != nil {
		return err
	}
	return e.engine.Stop(ctx, t)
}

// isOpen reports whether packets reach a task. The storage's mu is held, also in serving.
func (e *fencedEngine) isOpen(taskID string) bool {
	until, hasFence := e.fences[taskID]
	return !hasFence || time.Now().Before(until)
}

// serving returns the tasks that can answer a client.
func (e *fencedEngine) serving() []*swarmv1.Task {
	return slices.DeleteFunc(e.runs(), func(t *swarmv1.Task) bool {
		return !e.admitted[t.GetId()] || !e.isOpen(t.GetId()) || !e.site.hasData(t)
	})
}
