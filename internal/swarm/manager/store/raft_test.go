package store_test

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// fakeRaft is a log whose entries are committed or lost by the test. While hold is false, they are
// committed at once.
type fakeRaft struct {
	mu      sync.Mutex
	hold    bool
	closed  bool // rejects proposals
	index   uint64
	pending []proposal
	log     [][]byte
	arrived chan struct{}
}

type proposal struct {
	data []byte
	done func(uint64, error)
}

func (r *fakeRaft) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	data, err := req.MarshalVT()
	if err != nil {
		panic(err)
	}
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		done(0, store.ErrNotLeader)
		return
	}
	if r.hold {
		r.pending = append(r.pending, proposal{data, done})
		r.mu.Unlock()
		r.arrived <- struct{}{}
		return
	}
	index := r.append(data)
	r.mu.Unlock()
	done(index, nil)
}

func (r *fakeRaft) append(data []byte) uint64 {
	r.log = append(r.log, data)
	r.index++
	return r.index
}

// commit commits the oldest held entry.
func (r *fakeRaft) commit() {
	p := r.take()
	r.mu.Lock()
	index := r.append(p.data)
	r.mu.Unlock()
	p.done(index, nil)
}

func (r *fakeRaft) take() proposal {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.pending[0]
	r.pending = r.pending[1:]
	return p
}

type fataler interface{ Fatal(...any) }

// replicate applies the whole log to another store.
func (r *fakeRaft) replicate(t fataler, s *store.Store) {
	for i, data := range r.log {
		req := &swarmv1.InternalRaftRequest{}
		if err := proto.Unmarshal(data, req); err != nil {
			t.Fatal(err)
		}
		if err := s.Apply(uint64(i+1), req); err != nil {
			t.Fatal(err)
		}
	}
}

// ended is a canceled context, for calls that must not block.
func ended() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx, cancel
}
