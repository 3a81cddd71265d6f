package lease_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/agent/lease"
)

func TestReport_hasTheTimeOfVouchingSinceTheLastSyncThroughAReboot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "vouched.json")
		witnessed := &skepv1.Lease{Id: "lease", PeerId: "home", Valid: true, CopyId: 1}
		var failure error
		boot := func() *lease.Keeper {
			return lease.New(lease.Config{
				File: filepath.Join(t.TempDir(), "leases"), VouchFile: file, Fences: new(machine),
				Ask: func(context.Context) (*skepv1.LeasesResponse, error) {
					if failure != nil {
						return nil, failure
					}
					return &skepv1.LeasesResponse{Witnessed: []*skepv1.Lease{witnessed}}, nil
				},
			})
		}
		wantReport := func(k *lease.Keeper, want time.Duration) {
			t.Helper()
			report, err := k.Report(t.Context(), "lease")
			if got := report.Vouched["lease"]; err != nil || got != want {
				t.Fatalf("it has vouched for %v, want %v; the error is %v", got, want, err)
			}
		}
		k := boot()
		wantReport(k, 0)
		failure = errors.New("no leader")
		for range 60 {
			time.Sleep(5 * time.Second)
			k.Vouches("home", "lease")
			_ = k.Read(t.Context()) // it fails, and saves the count
		}
		time.Sleep(time.Hour)
		failure = nil
		k = boot()
		wantReport(k, 5*time.Minute)
		witnessed.CopyId++
		wantReport(k, 0)
	})
}
