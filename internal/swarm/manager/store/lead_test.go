package store_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func holding(t *testing.T) (*store.Store, *fakeRaft) {
	t.Helper()
	raft := &fakeRaft{arrived: make(chan struct{}, 100)}
	s := store.New()
	s.Lead(raft, 0)
	create(t, s, service("first", ""))
	raft.hold = true
	return s, raft
}

// begin starts an Update and returns once its function has run.
func begin(s *store.Store, ctx context.Context, f func(tx *store.Tx) error) <-chan error {
	ran, answer := make(chan struct{}), make(chan error, 1)
	go func() {
		answer <- s.Update(ctx, func(tx *store.Tx) error {
			defer close(ran)
			return f(tx)
		})
	}()
	select {
	case <-ran:
	case err := <-answer:
		answer <- err
	}
	return answer
}

func add(id string) func(tx *store.Tx) error {
	return func(tx *store.Tx) error { return tx.Create(service(id, "")) }
}

func is(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestUpdate_failsOnAFollower(t *testing.T) {
	is(t, store.New().Update(t.Context(), add("a")), store.ErrNotLeader)
}

func TestUpdate_returnsNoResultsBasedOnLostChanges(t *testing.T) {
	s, raft := holding(t)
	lost := begin(s, t.Context(), add("a"))
	<-raft.arrived
	// Both transactions have read a.
	conflict := begin(s, t.Context(), add("a"))
	read := begin(s, t.Context(), func(tx *store.Tx) error {
		if tx.Services.Get("a") == nil {
			t.Error("a transaction doesn't see a change that is being committed")
		}
		return nil
	})
	late := begin(s, t.Context(), add("b"))
	<-raft.arrived
	raft.take().done(0, errors.New("dropped"))
	is(t, <-lost, store.ErrLeadershipLost)
	is(t, <-conflict, store.ErrNotLeader)
	is(t, <-read, store.ErrNotLeader)
	// It is based on a lost transaction, but gets into the log all the same.
	raft.commit()
	is(t, <-late, store.ErrNotLeader)
	if s.View().Services.Get("a") != nil {
		t.Error("a lost change is in the store")
	}
	raft.hold = false
	create(t, s, service("a", ""))
	follower := store.New()
	raft.replicate(t, follower)
	if follower.View().Hash() != s.View().Hash() || follower.View().Services.Len() != 2 {
		t.Errorf("the follower's store with %d services differs from the leader's", follower.View().Services.Len())
	}
}

func TestLead_continuesWithUnusedVersions(t *testing.T) {
	s, raft := holding(t)
	raft.hold = false
	s.Lead(raft, 7)
	create(t, s, service("a", ""))
	update(t, s, func(tx *store.Tx) error { return tx.Delete(service("a", "")) })
	if got := s.View().Version(); got != 9 {
		t.Errorf("version is %d, want it above the index at which this manager began to lead", got)
	}
}

func TestUpdate_returnsErrorsOnceTheStateTheyAreBasedOnIsCommitted(t *testing.T) {
	s, raft := holding(t)
	first := begin(s, t.Context(), add("a"))
	<-raft.arrived
	conflict := begin(s, t.Context(), add("a"))
	raft.commit()
	is(t, <-first, nil)
	is(t, <-conflict, store.ErrExist)
}

func TestFollow_failsOnlyUnproposedTransactions(t *testing.T) {
	s, raft := holding(t)
	var proposed []<-chan error
	for i := range 4 { // as many as may be in flight
		proposed = append(proposed, begin(s, t.Context(), add(fmt.Sprint(i))))
		<-raft.arrived
	}
	queued := begin(s, t.Context(), add("queued"))
	s.Follow()
	is(t, <-queued, store.ErrNotLeader)

	// The next leader commits two of them; one is applied like another manager's.
	raft.commit()
	is(t, <-proposed[0], nil)
	entry := raft.take()
	entry.done(0, errors.New("unknown"))
	is(t, <-proposed[1], store.ErrLeadershipLost)
	req := &swarmv1.InternalRaftRequest{}
	if err := errors.Join(req.UnmarshalVT(entry.data), s.Apply(3, req)); err != nil {
		t.Fatal(err)
	}
	for _, p := range proposed[2:] {
		raft.take().done(0, store.ErrNotLeader)
		is(t, <-p, store.ErrNotLeader)
	}
	for id, want := range map[string]bool{"0": true, "1": true, "2": false, "3": false, "queued": false} {
		if got := s.View().Services.Get(id) != nil; got != want {
			t.Errorf("%s is in the store: %v, want %v", id, got, want)
		}
	}
}

func TestFollow_failsARunningTransaction(t *testing.T) {
	s, _ := holding(t)
	is(t, s.Update(t.Context(), func(tx *store.Tx) error {
		s.Follow()
		return tx.Create(service("a", ""))
	}), store.ErrNotLeader)
}

func TestUpdate_canceledContextBlocksNothing(t *testing.T) {
	s, raft := holding(t)
	var left []<-chan error
	ctx, cancel := context.WithCancel(t.Context())
	for i := range 40 {
		left = append(left, begin(s, ctx, add(fmt.Sprint(i))))
	}
	cancel()
	for _, answer := range left {
		is(t, <-answer, context.Canceled)
	}
	is(t, s.Update(ctx, add("never")), context.Canceled)
	// Update has returned, but the changes are still made.
	last := begin(s, t.Context(), add("last"))
	for done := false; !done; {
		select {
		case <-raft.arrived:
			raft.commit()
		case err := <-last:
			is(t, err, nil)
			done = true
		}
	}
	if got := s.View().Services.Len(); got != 42 {
		t.Errorf("%d services, want 42", got)
	}
}

func TestUpdate_panicBlocksNothing(t *testing.T) {
	s, raft := holding(t)
	raft.hold = false
	func() {
		defer func() {
			if recover() == nil {
				t.Error("Update recovered the panic of its function")
			}
		}()
		_ = s.Update(t.Context(), func(tx *store.Tx) error {
			_ = tx.Create(service("a", ""))
			panic("a mistake")
		})
	}()
	create(t, s, service("a", ""))
}

func TestTx_failsAfterItsFunctionReturned(t *testing.T) {
	s, raft := holding(t)
	raft.hold = false
	var late *store.Tx
	update(t, s, func(tx *store.Tx) error {
		late = tx
		return nil
	})
	if err := late.Create(service("a", "")); err == nil {
		t.Error("Update accepted an invalid change")
	}
}

func TestUpdate_batchesConcurrentTransactions(t *testing.T) {
	s, raft := holding(t)
	var all sync.WaitGroup
	const writers = 64
	var ran atomic.Int32
	inHead := make(chan struct{})
	for i := range writers {
		all.Go(func() {
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				if ran.Add(1) == writers {
					close(inHead)
				}
				return tx.Create(service(fmt.Sprint(i), ""))
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	<-inHead
	// One entry for each transaction that could be proposed at once, and one or two for all others.
	entries := 0
	waited := make(chan struct{})
	go func() { all.Wait(); close(waited) }()
	for done := false; !done; {
		select {
		case <-raft.arrived:
			raft.commit()
			entries++
		case <-waited:
			done = true
		}
	}
	if entries > 6 {
		t.Errorf("%d writers took %d Raft entries, want at most 6", writers, entries)
	}
	other := store.New()
	raft.replicate(t, other)
	if other.View().Hash() != s.View().Hash() {
		t.Error("the follower's store differs")
	}
}

// flakyRaft randomly loses the leadership and the uncommitted entries, with unknown results. It
// commits some of them later.
type flakyRaft struct {
	random *rand.Rand
	store  *store.Store
	calls  chan proposal
}

func (r *flakyRaft) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	data, err := req.MarshalVT()
	if err != nil {
		panic(err)
	}
	r.calls <- proposal{data, done}
}

func (r *flakyRaft) run(ctx context.Context, t *testing.T) {
	index := uint64(0)
	apply := func(p proposal) {
		index++
		req := &swarmv1.InternalRaftRequest{}
		if err := errors.Join(req.UnmarshalVT(p.data), r.store.Apply(index, req)); err != nil {
			t.Error(err)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-r.calls:
			if r.random.IntN(10) > 0 {
				index++
				p.done(index, nil)
				continue
			}
			// Everything proposed until the next Lead fails, or only seems to.
			if r.random.IntN(2) == 0 {
				r.store.Follow()
			}
			committed := r.random.IntN(3)
			for more := true; more; {
				p.done(0, errors.New("deposed"))
				if committed > 0 {
					apply(p)
					committed--
				}
				select {
				case p = <-r.calls:
				default:
					more = false
				}
			}
			r.store.Lead(&flakyRaft{store: r.store, calls: r.calls}, index)
		}
	}
}

func TestUpdate_isAppliedOnceAcrossLeaders(t *testing.T) {
	s := store.New()
	raft := &flakyRaft{random: rand.New(rand.NewPCG(1, 2)), store: s, calls: make(chan proposal, 100)}
	ctx, cancel := context.WithCancel(t.Context())
	var loop, writers sync.WaitGroup
	s.Lead(raft, 0)
	loop.Go(func() { raft.run(ctx, t) })
	var sure, unknown atomic.Uint64
	_, watch := s.Watch(store.KindTask)
	for range 8 {
		writers.Go(func() {
			for range 300 {
				err := s.Update(t.Context(), func(tx *store.Tx) error {
					old := tx.Tasks.Get("counter")
					if old == nil {
						return tx.Create(&swarmv1.Task{Id: "counter", Slot: 1})
					}
					next := store.Copy(old)
					next.Slot++
					return tx.Update(next)
				})
				switch {
				case err == nil:
					sure.Add(1)
				case errors.Is(err, store.ErrLeadershipLost):
					unknown.Add(1)
				case !errors.Is(err, store.ErrNotLeader):
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	cancel()
	loop.Wait()
	got := s.View().Tasks.Get("counter").GetSlot()
	if got < sure.Load() || got > sure.Load()+unknown.Load() {
		t.Errorf("the counter is %d with %d confirmed and %d uncertain increments", got, sure.Load(), unknown.Load())
	}
	last, stop := ended()
	defer stop()
	version := uint64(0)
	for want := uint64(1); want <= got; want++ {
		c, err := watch.Next(last)
		if err != nil {
			t.Fatal(err)
		}
		if slot := c.Events[0].Object.(*swarmv1.Task).Slot; slot != want || c.Version <= version {
			t.Fatalf("commit %d after %d has the counter %d, want %d", c.Version, version, slot, want)
		}
		version = c.Version
	}
}
