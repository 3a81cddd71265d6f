package keymanager_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/keymanager"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// lead runs a manager for the given time.
func lead(t *testing.T, s *store.Store, d time.Duration) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), d)
	defer stop()
	if err := keymanager.New(keymanager.Config{Store: s}).Run(ctx); err != nil {
		t.Error(err)
	}
}

func createCluster(t *testing.T, s *store.Store, clock uint64) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Cluster{Id: "c", EncryptionKeyLamportClock: clock})
	})
	if err != nil {
		t.Fatal(err)
	}
}

func clock(s *store.Store) uint64 { return s.View().Clusters.Get("c").GetEncryptionKeyLamportClock() }

func TestRun_rotatesEvery12HoursAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		createCluster(t, s, 0)
		lead(t, s, time.Second)
		first := clock(s)
		if keys := s.View().Clusters.Get("c").GetNetworkBootstrapKeys(); len(keys) != 6 {
			t.Fatalf("got %d keys, want 6", len(keys))
		}
		for range 11 {
			lead(t, s, time.Hour)
		}
		if clock(s) != first {
			t.Error("the keys were rotated too early")
		}
		lead(t, s, 2*time.Hour)
		second := clock(s)
		if second == first {
			t.Error("the keys were not rotated after 12 hours with several leaders")
		}
		lead(t, s, 25*time.Hour)
		if rotations := s.View().Clusters.Get("c").GetMeta().GetVersion().GetIndex(); clock(s) == second || rotations > 6 {
			t.Errorf("the cluster has version %d, want at most 6 and new keys", rotations)
		}
	})
}

func TestRun_rotatesEvenIfTheClockWasWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		future := uint64(time.Now().Add(20 * 365 * 24 * time.Hour).Unix())
		createCluster(t, s, future)
		lead(t, s, time.Second)
		first := clock(s)
		lead(t, s, 13*time.Hour)
		if first <= future || clock(s) <= first {
			t.Errorf("the key clock was %d, then %d, then %d; want it to increase", future, first, clock(s))
		}
	})
}

func TestRun_waitsForTheClusterObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		time.AfterFunc(time.Minute, func() { createCluster(t, s, 0) })
		lead(t, s, 2*time.Minute)
		if clock(s) == 0 {
			t.Error("no keys were created")
		}
	})
}
