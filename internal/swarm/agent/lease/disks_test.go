package lease_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// withDisk runs a Keeper that holds a lease for the volume data, whose disk answers as probe does.
func withDisk(t *testing.T, probe func() error, test func(*testing.T, *lease.Keeper, *finding.Set)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		findings := new(finding.Set)
		k := lease.New(lease.Config{
			File: filepath.Join(t.TempDir(), "leases"), Fences: new(machine), Findings: findings,
			Probe: func(context.Context, string) error { return probe() },
			Ask: func(context.Context) (*skepv1.LeasesResponse, error) {
				return &skepv1.LeasesResponse{Held: []*skepv1.Lease{{Id: "lease", Valid: true, WrittenVolumes: []string{"data"}}}}, nil
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { k.Run(ctx) })
		test(t, k, findings)
	})
}

func TestBroken_needsErrorsThatLastAndEndsWithThem(t *testing.T) {
	var isBroken atomic.Bool
	probe := func() error {
		if isBroken.Load() {
			return lease.ErrBrokenDisk
		}
		return nil
	}
	withDisk(t, probe, func(t *testing.T, k *lease.Keeper, _ *finding.Set) {
		time.Sleep(time.Second)
		for _, step := range []struct {
			fails      bool
			lasts      time.Duration
			wantBroken bool
		}{
			{true, 10 * time.Second, false}, {false, 5 * time.Second, false}, {true, 10 * time.Second, false},
			{true, 5 * time.Second, true}, {false, 5 * time.Second, false},
		} {
			isBroken.Store(step.fails)
			time.Sleep(step.lasts)
			if got := k.Broken(); slices.Equal(got, []string{"lease"}) != step.wantBroken {
				t.Fatalf("after %+v, the broken leases are %v", step, got)
			}
		}
	})
}

func TestBroken_isNotSetByASlowOrAFullDisk(t *testing.T) {
	const slowWrite = 5 * time.Minute
	for cause, probe := range map[string]func() error{
		"is full":          func() error { return lease.ErrFullDisk },
		"has been waiting": func() error { time.Sleep(slowWrite); return nil },
	} {
		withDisk(t, probe, func(t *testing.T, k *lease.Keeper, findings *finding.Set) {
			t.Cleanup(func() { time.Sleep(slowWrite) }) // for the end of the probe
			time.Sleep(slowWrite - time.Second)
			if all := findings.List(); len(k.Broken()) > 0 || len(all) != 1 || !strings.Contains(all[0].Cause, cause) {
				t.Errorf("the broken leases are %v, and the findings %+v", k.Broken(), all)
			}
		})
	}
}
