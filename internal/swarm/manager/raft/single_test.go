package raft

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// leadAlone runs a cluster with a single member until stop is called.
func leadAlone(t *testing.T, me *swarmv1.RaftMember, log Log) (s *store.Store, stop func()) {
	t.Helper()
	s = store.New()
	n, err := New(Config{
		Me: me, Log: log, Found: true, Store: s, Logger: slog.New(slog.DiscardHandler),
		Dial: func(context.Context, string) (*grpc.ClientConn, error) { panic("there are no other members") },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	if !<-n.Leadership() {
		t.Fatal("the only member is not the leader")
	}
	return s, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// The only member of a cluster doesn't keep applied entries in memory: no other member needs them.
func TestNode_aloneDropsAppliedEntriesFromMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := raftlog.Config{Dir: t.TempDir(), Keys: keyStore{&keys{}}, Logger: slog.New(slog.DiscardHandler)}
		me := &swarmv1.RaftMember{RaftId: 1, NodeId: "alone"}
		log, err := raftlog.Create(cfg, me)
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		s, stop := leadAlone(t, me, log)
		defer stop()
		heap := func() int {
			synctest.Wait()
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return int(m.HeapAlloc)
		}
		before := heap()
		const count, size = 60, 500_000
		for i := range count {
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				c := &swarmv1.Config{Id: "c", Spec: &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: "c"}, Data: make([]byte, size)}}
				if i > 0 {
					c.Meta = tx.Configs.Get("c").GetMeta()
					return tx.Update(c)
				}
				return tx.Create(c)
			})
			if err != nil {
				t.Fatal(fmt.Errorf("write %d: %w", i, err))
			}
		}
		// Raft, raftlog and the store each keep some of the newest.
		if grown := heap() - before; grown > count*size/4 {
			t.Errorf("after %d entries of %d bytes the heap has grown by %d bytes, want at most %d", count, size, grown, count*size/4)
		}
	})
}
