package store_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestPipeline_runsALimitedNumberOfBatchesBeforeTheirCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, raft := holding(t)
		ran, done := make(chan struct{}, 20), make(chan error, 1)
		go func() {
			p := s.Pipeline()
			for i := range cap(ran) {
				is(t, p.Update(t.Context(), add(fmt.Sprint(i))), nil)
				ran <- struct{}{}
			}
			done <- p.Wait(t.Context())
		}()
		synctest.Wait()
		if len(ran) != 6 || s.View().Services.Len() != 1 {
			t.Errorf("%d batches have run and %d services are visible, want 6 and 1", len(ran), s.View().Services.Len())
		}
		for len(done) == 0 {
			<-raft.arrived
			raft.commit()
			synctest.Wait()
		}
		is(t, <-done, nil)
		if got := s.View().Services.Len(); got != 21 {
			t.Errorf("%d services are visible after Wait, want 21", got)
		}
	})
}

func TestPipeline_reportsALostBatchAlthoughLaterOnesAreCommitted(t *testing.T) {
	s, raft := holding(t)
	p := s.Pipeline()
	is(t, p.Update(t.Context(), add("lost")), nil)
	raft.take().done(0, errors.New("dropped"))
	raft.hold = false
	is(t, p.Update(t.Context(), add("later")), nil)
	is(t, p.Wait(t.Context()), store.ErrLeadershipLost)
}

func TestPipeline_continuesAfterABatchThatHasFailed(t *testing.T) {
	s, raft := holding(t)
	raft.hold = false
	p := s.Pipeline()
	is(t, p.Update(t.Context(), add("first")), store.ErrExist)
	is(t, p.Update(t.Context(), add("second")), nil)
	is(t, p.Wait(t.Context()), nil)
	if s.View().Services.Get("second") == nil {
		t.Error("the second batch is not stored")
	}
}
