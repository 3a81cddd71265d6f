package manager

import (
	"context"
	"testing"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/lastseen"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// withShortLease returns the service of a leader. The caller of its tests has no ID, and is the home of a lease of 15 seconds.
func withShortLease(t *testing.T) *nodeVolumes {
	t.Helper()
	s := &nodeVolumes{
		store: storetest.New(t), asked: new(lastseen.Table),
		catchUp: func(context.Context) error { return nil }, leads: func() bool { return true },
	}
	l := &localvolume.Lease{ID: "l", Witness: localvolume.Node{ID: "n2"}, State: localvolume.Held, Length: 15 * time.Second}
	if err := s.store.Update(t.Context(), func(tx *store.Tx) error { return records.PutJSON(tx, localvolume.LeaseKind, l.ID, l) }); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRenewLeases_notesTheQuestionBeforeItReads(t *testing.T) {
	s := withShortLease(t)
	s.catchUp = func(context.Context) error {
		if s.asked.Last("", time.Time{}).IsZero() {
			t.Error("a revocation at this moment would not know of the question")
		}
		return nil
	}
	answer, err := s.RenewLeases(t.Context(), &skepv1.LeasesRequest{})
	if err != nil || !answer.GetHeld()[0].GetValid() {
		t.Errorf("the answer is %v, %v", answer, err)
	}
}

func TestRenewLeases_failsIfTheLeadershipEndsMeanwhile(t *testing.T) {
	s := withShortLease(t)
	s.catchUp = func(context.Context) error {
		s.leads = func() bool { return false }
		return nil
	}
	if answer, err := s.RenewLeases(t.Context(), &skepv1.LeasesRequest{}); err == nil {
		t.Errorf("the answer is %v", answer)
	}
}
