package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// immediately is a Proposer that commits everything at once.
type immediately struct{}

func (immediately) Propose(_ *swarmv1.InternalRaftRequest, done func(uint64, error)) { done(1, nil) }

// remembering returns a store whose history has that many commits of one empty node, and half as
// many more for slow watches.
func remembering(t *testing.T, commits int) *Store {
	t.Helper()
	one := entrySize(actionOf(swarmv1.StoreActionKind_STORE_ACTION_CREATE, &swarmv1.Node{Id: "00", Meta: &swarmv1.Meta{}})) + eventSize
	s := newStore(commits*(one+50), commits*(one+50)*3/2)
	s.Lead(immediately{}, 0)
	return s
}

func put(t *testing.T, s *Store, objects ...Object) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestWatch_lagsWhenItFallsBehind(t *testing.T) {
	s := remembering(t, 10)
	_, slow := s.Watch()
	_, closed := s.Watch()
	closed.Close()
	for i := range 9 {
		put(t, s, &swarmv1.Node{Id: fmt.Sprintf("%02d", i)})
	}
	if c, err := slow.Next(t.Context()); err != nil || c.Version != 1 {
		t.Fatalf("Next = %v, %v", c, err)
	}
	for i := range 20 {
		put(t, s, &swarmv1.Node{Id: fmt.Sprintf("%02d", i+10)})
	}
	if c, err := slow.Next(t.Context()); err == nil && c.Version != 2 {
		t.Errorf("Next = %v; want commit 2, if it is there", c) // as long as it retains the list
	}
	for _, w := range []*Watch{slow, closed} {
		for range 2 {
			if c, err := w.Next(t.Context()); !errors.Is(err, ErrLagged) {
				t.Errorf("Next = %v, %v; want ErrLagged", c, err)
			}
		}
	}
	if _, err := s.WatchFrom(1); !errors.Is(err, ErrCompacted) {
		t.Errorf("WatchFrom(1) = %v", err)
	}
	for from := uint64(24); from <= 31; from++ {
		w, err := s.WatchFrom(from)
		if err != nil {
			t.Fatal(err)
		}
		for want := from + 1; want <= 29; want++ {
			if c, err := w.Next(t.Context()); err != nil || c.Version != want {
				t.Fatalf("after %d: %v, %v; want commit %d", from, c, err, want)
			}
		}
	}
	if size := s.history.newest.end - s.history.oldest.end; size > s.history.limit {
		t.Errorf("%d bytes of history are kept, want at most %d", size, s.history.limit)
	}
}

func TestWatch_retainsNoIrrelevantCommits(t *testing.T) {
	s := newStore(1<<10, 1<<40)
	s.Lead(immediately{}, 0)
	_, w := s.Watch(KindService)
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() { _, _ = w.Next(ctx) })
	for !waits(s) {
		runtime.Gosched()
	}
	var freed atomic.Int64
	for i := range 100 {
		n := &swarmv1.Node{Id: fmt.Sprintf("%02d", i)}
		runtime.AddCleanup(n, func(int) { freed.Add(1) }, 0)
		put(t, s, n)
		if err := s.Update(t.Context(), func(tx *Tx) error { return tx.Delete(n) }); err != nil {
			t.Fatal(err)
		}
	}
	for range 1000 {
		if runtime.GC(); freed.Load() >= 80 {
			break
		}
	}
	if n := freed.Load(); n < 80 {
		t.Errorf("the memory of %d of 100 removed nodes was freed, want at least 80", n)
	}
}

// waits reports whether a watch is waiting.
func waits(s *Store) bool {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	return len(s.history.waiters) > 0
}

func TestWatch_doesNotLagBehindIrrelevantCommits(t *testing.T) {
	s := remembering(t, 5)
	_, w := s.Watch(KindService)
	answer := make(chan *Commit, 1)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		c, err := w.Next(t.Context())
		if err != nil {
			t.Error(err)
		}
		answer <- c
	})
	for !waits(s) {
		runtime.Gosched()
	}
	for i := range 50 {
		put(t, s, &swarmv1.Node{Id: fmt.Sprintf("%02d", i)})
	}
	put(t, s, &swarmv1.Service{Id: "a"})
	if c := <-answer; c.Events[0].Object.GetId() != "a" {
		t.Errorf("got %v", c)
	}
	waiting.Wait()

	// Neither does one that checks from time to time.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range 50 {
		put(t, s, &swarmv1.Network{Id: fmt.Sprintf("%02d", i)})
		if i%3 == 0 {
			if _, err := w.Next(ended); !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
		}
	}
}

func TestRestore_makesAllWatchesLag(t *testing.T) {
	s := remembering(t, 10)
	put(t, s, &swarmv1.Node{Id: "00"})
	var snapshot bytes.Buffer
	if _, err := s.View().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	_, behind := s.Watch()
	put(t, s, &swarmv1.Node{Id: "01"})
	_, waiting := s.Watch()
	answer := make(chan error, 1)
	go func() {
		_, err := waiting.Next(t.Context())
		answer <- err
	}()
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := <-answer; !errors.Is(err, ErrLagged) {
		t.Errorf("a blocked watch got %v", err)
	}
	if _, err := behind.Next(t.Context()); !errors.Is(err, ErrLagged) {
		t.Errorf("a lagging watch got %v", err)
	}
	if v, _ := s.Watch(); v.Nodes.Len() != 1 || v.Version() != 1 {
		t.Errorf("%d nodes, version %d", v.Nodes.Len(), v.Version())
	}
	if err := s.Update(t.Context(), func(*Tx) error { return nil }); !errors.Is(err, ErrNotLeader) {
		t.Errorf("Update after Restore: got error %v, want ErrNotLeader", err)
	}
}
