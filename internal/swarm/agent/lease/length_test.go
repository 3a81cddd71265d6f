package lease_test

import (
	"context"
	"sync"
	"testing"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func leasesOf(length time.Duration) []*skepv1.Lease {
	all := leases(true)
	all[0].LengthNanoseconds = int64(length)
	return all
}

func TestRead_shortensAFenceAndRenewsItAtThatLengthThroughTheWitness(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.read(t, &skepv1.LeasesResponse{Held: leases(true)})
		end := time.Now().Add(15 * time.Second)
		m.read(t, &skepv1.LeasesResponse{Held: leasesOf(15 * time.Second)})
		m.wantFence(t, end)
		m.restart()
		m.isVouched = true
		m.read(t, nil)
		m.wantFence(t, time.Now().Add(15*time.Second))
	})
}

func TestRead_givesATaskThatLeavesItsLeaseTheShortestOne(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.read(t, &skepv1.LeasesResponse{Held: leases(true)})
		end := time.Now().Add(10 * time.Second)
		m.read(t, &skepv1.LeasesResponse{})
		m.wantFence(t, end)
	})
}

func TestRun_renewsALeaseThatHasBecomeShortAtOnce(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.answer = &skepv1.LeasesResponse{Held: leases(true)}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { m.Run(ctx) })
		time.Sleep(1500 * time.Millisecond)
		if _, err := m.Report(ctx, "lease"); err != nil { // it orders the accesses to the answer
			t.Fatal(err)
		}
		m.read(t, &skepv1.LeasesResponse{Held: leasesOf(10 * time.Second)})
		shortened := time.Now()
		time.Sleep(2200 * time.Millisecond)
		cancel()
		running.Wait()
		m.wantFence(t, shortened.Add(11*time.Second))
	})
}

func TestReport_saysSinceWhenTheHomeHasNotAsked(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.read(t, &skepv1.LeasesResponse{Witnessed: leases(true)})
		for name, event := range map[string]func(){"a question": func() { m.Vouches("peer", "lease") }, "a restart": m.restart} {
			time.Sleep(time.Minute)
			event()
			time.Sleep(4 * time.Second)
			report, err := m.Report(t.Context(), "lease") // that takes a second
			if err != nil || report.Silence["lease"] != 5*time.Second {
				t.Errorf("5 seconds after %s, the report is %+v, %v", name, report, err)
			}
		}
	})
}

func TestPrepareRestart_waitsForALongLease(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.read(t, &skepv1.LeasesResponse{Held: leasesOf(10 * time.Second)})
		if m.PrepareRestart(t.Context()) == nil {
			t.Error("it has succeeded with a short lease")
		}
		if !extension.IsRestarting(&swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: m.Plugins()}}) {
			t.Error("the leader is not told")
		}
		m.answer = &skepv1.LeasesResponse{Held: leases(true)}
		if err := m.PrepareRestart(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.wantFence(t, time.Now().Add(localvolume.LeaseTime-time.Second))
	})
}
