package lease_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const shortLease = 15 * time.Second

// sharedNode is the home of the stacks blog and shop, each with a task of that name, and has the standby of wiki.
type sharedNode struct {
	*lease.Keeper
	file string

	mu       sync.Mutex // guards the fields below
	answer   *skepv1.LeasesResponse
	asked    time.Time
	fences   map[string]time.Time
	stuck    map[string]chan struct{} // the changes of a task's fence wait for its channel
	dead     []string
	pending  []string
	engineIs engineState
}

type engineState int

const (
	up engineState = iota
	gone
	hung
	stuckOnBlog // it answers all other questions
)

func held(id string, tasks ...string) *skepv1.Lease {
	return &skepv1.Lease{
		Id: id, PeerId: "peer", Valid: true, TaskIds: tasks, WrittenVolumes: []string{id}, LengthNanoseconds: int64(shortLease),
	}
}

func allLeases() *skepv1.LeasesResponse {
	return &skepv1.LeasesResponse{Held: []*skepv1.Lease{held("blog", "blog"), held("shop", "shop")}, Witnessed: []*skepv1.Lease{held("wiki")}}
}

// onSharedNode calls test once Run has set the first fences.
func onSharedNode(t *testing.T, test func(*testing.T, *sharedNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &sharedNode{
			file: filepath.Join(t.TempDir(), "leases"), answer: allLeases(), fences: map[string]time.Time{}, stuck: map[string]chan struct{}{},
		}
		n.Keeper = n.newKeeper()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { n.Run(ctx) })
		synctest.Wait()
		test(t, n)
	})
}

func (n *sharedNode) newKeeper() *lease.Keeper {
	return lease.New(lease.Config{File: n.file, Fences: n, Engine: n, Ask: n.ask})
}

func (n *sharedNode) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *sharedNode) ask(context.Context) (answer *skepv1.LeasesResponse, _ error) {
	n.locked(func() {
		n.asked = time.Now()
		answer = n.answer
	})
	return answer, nil
}

func (n *sharedNode) change(ctx context.Context, taskID string, do func()) error {
	var stuck chan struct{}
	n.locked(func() { stuck = n.stuck[taskID] })
	if stuck != nil {
		select {
		case <-stuck:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	n.locked(do)
	return nil
}

func (n *sharedNode) Fence(ctx context.Context, taskID string, until time.Time) error {
	return n.change(ctx, taskID, func() { n.fences[taskID] = until })
}

func (n *sharedNode) Unfence(ctx context.Context, taskID string) error {
	return n.change(ctx, taskID, func() { delete(n.fences, taskID) })
}

func (n *sharedNode) Ping(ctx context.Context) error {
	var state engineState
	n.locked(func() { state = n.engineIs })
	if state == up || state == stuckOnBlog {
		return nil
	}
	if state == hung {
		<-ctx.Done()
	}
	return errors.New("no answer")
}

func (n *sharedNode) IsStuck(ctx context.Context, taskID string) (isStuck bool) {
	n.locked(func() { isStuck = n.engineIs == hung || n.engineIs == stuckOnBlog && taskID == "blog" })
	if isStuck {
		<-ctx.Done()
	}
	return isStuck
}

func (n *sharedNode) HasDied(taskID string) (hasDied bool) {
	n.locked(func() { hasDied = slices.Contains(n.dead, taskID) })
	return hasDied
}

func (n *sharedNode) IsPending(taskID string) (isPending bool) {
	n.locked(func() { isPending = slices.Contains(n.pending, taskID) })
	return isPending
}

func (n *sharedNode) RunsTasks() bool { return !n.HasDied("blog") || !n.HasDied("shop") }

// hang makes the changes of a task's fence wait until the result is closed.
func (n *sharedNode) hang(taskID string) chan struct{} {
	stuck := make(chan struct{})
	n.locked(func() { n.stuck[taskID] = stuck })
	return stuck
}

// wantRenewed checks for a minute that the fence of a task is never far from a whole lease.
func (n *sharedNode) wantRenewed(t *testing.T, taskID string) {
	t.Helper()
	for range 60 {
		time.Sleep(time.Second)
		var left time.Duration
		n.locked(func() { left = time.Until(n.fences[taskID]) })
		if left < shortLease*9/10 {
			t.Fatalf("the fence of %s closes in %s", taskID, left)
		}
	}
}

func TestStuckTask_delaysNothingOfOtherStacks(t *testing.T) {
	onSharedNode(t, func(t *testing.T, n *sharedNode) {
		n.hang("blog")
		n.wantRenewed(t, "shop")
		began := time.Now()
		for _, id := range []string{"shop", "wiki"} {
			if _, err := n.Report(t.Context(), id); err != nil {
				t.Errorf("the lease of %s is not confirmed: %v", id, err)
			}
		}
		next := allLeases()
		next.Held[1] = held("shop", "shop", "new")
		n.locked(func() { n.answer = next })
		task := &swarmv1.Task{Id: "new", Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{
			Container: &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "shop"}}},
		}}}
		if err := n.Start(t.Context(), task, func() error { return nil }); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the confirmations and the start have taken %s", took)
		}
	})
}

// A leader of release 0.5.0 names no lease.
func TestStuckTask_keepsItsOwnLeaseUnconfirmed(t *testing.T) {
	onSharedNode(t, func(t *testing.T, n *sharedNode) {
		n.hang("blog")
		for _, id := range []string{"blog", ""} {
			if _, err := n.Report(t.Context(), id); err == nil {
				t.Errorf("the lease %q is confirmed without its fence", id)
			}
		}
		successor := held("blog")
		successor.Id = "successor"
		n.locked(func() { n.answer = &skepv1.LeasesResponse{Held: []*skepv1.Lease{successor}} })
		if _, err := n.Report(t.Context(), "successor"); err == nil {
			t.Error("a new lease is confirmed, although a task of the former one may serve for longer")
		}
	})
}

func TestReport_waitsForALateUnfenceAndSetsTheFenceAfterIt(t *testing.T) {
	onSharedNode(t, func(t *testing.T, n *sharedNode) {
		stuck := n.hang("blog")
		n.locked(func() { n.answer = &skepv1.LeasesResponse{FreeTaskIds: []string{"blog"}} })
		time.Sleep(2 * time.Second)
		n.locked(func() {
			n.answer = allLeases()
			delete(n.stuck, "blog")
		})
		time.AfterFunc(time.Second, func() { close(stuck) })
		began := time.Now()
		_, err := n.Report(t.Context(), "blog")
		n.locked(func() {
			if err != nil || time.Since(began) != time.Second || !n.fences["blog"].After(began) {
				t.Errorf("after %s, the fences are %v, and the error is %v", time.Since(began), n.fences, err)
			}
		})
	})
}

func TestReport_confirmsARevocationThatCannotBeWritten(t *testing.T) {
	onSharedNode(t, func(t *testing.T, n *sharedNode) {
		// The name is valid, and that of a temporary file beside it is too long.
		old := n.file
		n.file = filepath.Join(t.TempDir(), strings.Repeat("x", 255))
		if err := os.Rename(old, n.file); err != nil {
			t.Fatal(err)
		}
		k := n.newKeeper()
		if !k.Vouches("peer", "wiki") {
			t.Fatal("the file lacks the lease")
		}
		next := allLeases()
		next.Witnessed[0].Valid = false
		n.locked(func() { n.answer = next })
		if _, err := k.Report(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if stored, err := os.ReadFile(n.file); err != nil || len(stored) > 0 {
			t.Errorf("the next process would read %q, %v", stored, err)
		}
	})
}

func TestAbsentEngine_stallsOnlyTheLeasesOfDeadTasks(t *testing.T) {
	for name, c := range map[string]struct {
		engine  engineState
		dead    []string
		pending []string
		stalled []string
		halts   bool
	}{
		"the containers run on":           {engine: gone},
		"the engine can replace a task":   {engine: up, dead: []string{"blog", "shop"}},
		"one container dies":              {engine: gone, dead: []string{"blog"}, stalled: []string{"blog"}},
		"one dies while the engine hangs": {engine: hung, dead: []string{"blog"}, stalled: []string{"blog"}},
		"a stuck container runs on":       {engine: stuckOnBlog},
		"a stuck container has died":      {engine: stuckOnBlog, dead: []string{"blog", "shop"}, stalled: []string{"blog"}},
		"a replacement cannot start":      {engine: gone, pending: []string{"blog"}, stalled: []string{"blog"}},
		"the engine stops with all":       {engine: gone, dead: []string{"blog", "shop"}, stalled: []string{"blog", "shop"}, halts: true},
	} {
		t.Run(name, func(t *testing.T) {
			onSharedNode(t, func(t *testing.T, n *sharedNode) {
				began := time.Now()
				n.locked(func() {
					n.engineIs = c.engine
					n.dead = c.dead
					n.pending = c.pending
				})
				time.Sleep(7 * time.Second)
				description := &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: n.Plugins()}}
				for _, id := range []string{"blog", "shop"} {
					if got := extension.HasStalledLease(description, id); got != slices.Contains(c.stalled, id) {
						t.Errorf("the lease of %s is stalled: %t", id, got)
					}
				}
				var hasStoppedAsking bool
				n.locked(func() { hasStoppedAsking = n.asked.Sub(began) <= time.Second })
				if hasHalted := len(n.Halted()) > 0; hasHalted != c.halts || hasStoppedAsking != c.halts {
					t.Errorf("the node has halted: %t, and has stopped asking: %t", hasHalted, hasStoppedAsking)
				}
				if !c.halts {
					n.wantRenewed(t, "shop")
				}
				n.locked(func() { n.engineIs = up })
				time.Sleep(7 * time.Second)
				n.wantRenewed(t, "blog")
				if plugins := n.Plugins(); len(plugins) > 0 {
					t.Errorf("with its engine, the node still reports %v", plugins)
				}
			})
		})
	}
}

func TestStalledLease_endsWhenAStandbyHasTakenOver(t *testing.T) {
	onSharedNode(t, func(t *testing.T, n *sharedNode) {
		n.locked(func() {
			n.engineIs = gone
			n.dead = []string{"blog", "shop"}
		})
		<-time.After(shortLease)
		if stalled := n.Stalled(); len(stalled) != 2 {
			t.Fatalf("the stalled leases are %v, want both", stalled)
		}
		n.locked(func() { n.answer = &skepv1.LeasesResponse{} })
		<-time.After(2 * shortLease)
		if stalled := n.Stalled(); len(stalled) > 0 {
			t.Errorf("the node still reports %v", stalled)
		}
	})
}
