package lease_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// machine is a node with the task "db", and with managers that take a second to answer.
type machine struct {
	*lease.Keeper
	file      string
	answer    *skepv1.LeasesResponse // nil while no manager answers
	failure   error
	isVouched bool
	fence     *time.Time // nil without one
}

func onMachine(t *testing.T, test func(*testing.T, *machine)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{file: filepath.Join(t.TempDir(), "leases"), failure: errors.New("no leader")}
		m.restart()
		test(t, m)
	})
}

func (m *machine) restart() {
	m.Keeper = lease.New(lease.Config{
		File: m.file, Fences: m, AskWitness: func(context.Context, string, string) bool { return m.isVouched },
		Ask: func(ctx context.Context) (*skepv1.LeasesResponse, error) {
			if m.answer == nil {
				return nil, m.failure
			}
			return m.answer, backoff.Sleep(ctx, time.Second)
		},
	})
}

func (m *machine) Fence(_ context.Context, _ string, until time.Time) error {
	m.fence = &until
	return nil
}

func (m *machine) Unfence(context.Context, string) error {
	m.fence = nil
	return nil
}

func (m *machine) read(t *testing.T, answer *skepv1.LeasesResponse) {
	t.Helper()
	m.answer = answer
	if err := m.Read(t.Context()); (err == nil) != (answer != nil) {
		t.Fatalf("the result is %v", err)
	}
	synctest.Wait() // for the fences
}

func (m *machine) wantFence(t *testing.T, want time.Time) {
	t.Helper()
	if m.fence == nil || !m.fence.Equal(want) {
		t.Fatalf("the fence closes at %v, want %v", m.fence, want)
	}
}

func leases(isValid bool) []*skepv1.Lease {
	return []*skepv1.Lease{{Id: "lease", PeerId: "peer", Valid: isValid, TaskIds: []string{"db"}}}
}

func TestRead_countsFromTheQuestionAndLiftsAFenceOnlyAtTheManagersWord(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		end := time.Now().Add(localvolume.LeaseTime)
		m.read(t, &skepv1.LeasesResponse{Held: leases(true)})
		m.wantFence(t, end)
		for _, answer := range []*skepv1.LeasesResponse{nil, {Held: leases(false)}} {
			m.restart()
			m.read(t, answer)
			m.wantFence(t, end)
		}
		m.read(t, &skepv1.LeasesResponse{})
		m.wantFence(t, time.Time{})
		if m.read(t, &skepv1.LeasesResponse{FreeTaskIds: []string{"db"}}); m.fence != nil {
			t.Error("a free task is fenced")
		}
	})
}

func TestRead_renewsThroughTheWitnessEvenAfterARestart(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.read(t, &skepv1.LeasesResponse{Held: leases(true)})
		m.restart()
		m.isVouched = true
		m.read(t, nil)
		m.wantFence(t, time.Now().Add(localvolume.LeaseTime))
	})
}

func TestWrittenVolumes_areThoseOfTheLatestAnswer(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		held := leases(true)
		held[0].WrittenVolumes = []string{"data"}
		for i, step := range []struct {
			answer *skepv1.LeasesResponse
			count  int
		}{{&skepv1.LeasesResponse{Held: held}, 1}, {nil, 1}, {&skepv1.LeasesResponse{Witnessed: leases(true)}, 0}} {
			m.answer = step.answer
			if got := m.WrittenVolumes(t.Context()); len(got) != step.count {
				t.Errorf("step %d: got %q, want %d volumes", i, got, step.count)
			}
		}
	})
}

func TestVouches_remembersLeasesAndRevocations(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		for _, isValid := range []bool{true, false} {
			m.read(t, &skepv1.LeasesResponse{Witnessed: leases(isValid)})
			m.restart()
			if m.Vouches("peer", "lease") != isValid || m.Vouches("other", "lease") || m.Vouches("peer", "other") {
				t.Errorf("it is wrong about a lease with Valid = %t", isValid)
			}
		}
	})
}

func TestStart_afterABootNeedsTheManagers(t *testing.T) {
	task := &swarmv1.Task{Id: "db", Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{
		Container: &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data"}}},
	}}}
	for name, c := range map[string]struct {
		answer           *skepv1.LeasesResponse
		failure          error
		starts, isFenced bool
	}{
		"no answer": {failure: errors.New("no leader")},
		"revoked":   {answer: &skepv1.LeasesResponse{Held: leases(false)}},
		"held":      {answer: &skepv1.LeasesResponse{Held: leases(true)}, starts: true, isFenced: true},
		"free":      {answer: &skepv1.LeasesResponse{FreeTaskIds: []string{"db"}}, starts: true},
	} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.answer = c.answer
			m.failure = c.failure
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			hasStarted := false
			err := m.Start(ctx, task, func() error {
				synctest.Wait() // for the fence that the answer has caused
				hasStarted = true
				m.fence = nil // a new container has none
				return nil
			})
			if hasStarted != c.starts || (m.fence != nil) != c.isFenced {
				t.Errorf("%s: started: %t, fence: %v, error: %v", name, hasStarted, m.fence, err)
			}
		})
	}
}

// The file is from release 0.4.0, commit e67d1ba1. After an upgrade without a leader, it is all that the node knows.
func TestNew_readsVersion1(t *testing.T) {
	stored, err := os.ReadFile("testdata/leases-v1")
	if err != nil {
		t.Fatal(err)
	}
	onMachine(t, func(t *testing.T, m *machine) {
		if err := os.WriteFile(m.file, stored, 0o600); err != nil {
			t.Fatal(err)
		}
		m.restart()
		if !m.Vouches("home", "valid") || m.Vouches("home", "revoked") {
			t.Error("it is wrong about the leases of which it is the witness")
		}
		m.isVouched = true
		m.read(t, nil)
		m.wantFence(t, time.Now().Add(localvolume.LeaseTime))
	})
}
