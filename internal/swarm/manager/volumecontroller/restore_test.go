package volumecontroller_test

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
)

// restoreDuringMove stops the leader in the middle of a move from n1 to n3, calls since, and starts a leader with the
// record as a restore leaves it.
func (s *swarm) restoreDuringMove(since func()) {
	s.Helper()
	s.database("n1")
	if err := s.startMove(volumes.MoveRequest{Volume: "data", To: "n3", Replace: true}); err != nil {
		s.Fatal(err)
	}
	s.pass(copyTime / 2)
	s.resign()
	since()
	s.do(func(tx *store.Tx) error {
		r := volumes.Get(tx.View, "data")
		r.MarkRestored(time.Now())
		return volumes.Put(tx, r)
	})
	s.lead()
}

func TestRestore_doesNotRepeatAMoveThatHasFinishedSinceTheBackup(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.restoreDuringMove(func() { s.fill("n3", "data", "newer rows") })
		s.pass(2 * copyTime)
		s.wantWaiting("db", "has data on n1 and n3")
		s.wantContent("n3", "data", "newer rows")
	})
}

func TestRestore_usesTheSourceOfAMoveThatNeverArrived(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.restoreDuringMove(func() {})
		s.wantRunning("db", "n1")
		if r := s.record("data"); r.State != localvolume.Placed || len(r.Copies) > 0 {
			s.Errorf("the record is %+v", r)
		}
	})
}
