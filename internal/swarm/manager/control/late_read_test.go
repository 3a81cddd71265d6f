package control_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestRead_thatIsLateHoldsBackBatchesButNotOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSwarm(t)
		s.raft.barrier = func(context.Context) error {
			time.Sleep(50 * time.Millisecond)
			return nil
		}
		go func() { _, _ = s.ListServices(t.Context(), &swarmv1.ListServicesRequest{}) }()
		time.Sleep(20 * time.Millisecond)
		timeOf := func(update func(context.Context, func(*store.Tx) error) error) time.Duration {
			began := time.Now()
			if err := update(t.Context(), func(*store.Tx) error { return nil }); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		if took := timeOf(s.store.Update); took != 0 {
			t.Errorf("a user's write has waited for %v", took)
		}
		if took := timeOf(s.store.UpdateBatch); took != 30*time.Millisecond {
			t.Errorf("a batch has waited for %v, want the 30ms until the end of the read", took)
		}
	})
}
