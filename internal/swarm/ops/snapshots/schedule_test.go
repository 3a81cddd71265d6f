package snapshots_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots"
)

// fakeLeader is a manager whose terms the test begins and ends. Each job waits for its engines until it is canceled.
type fakeLeader struct {
	snapshots.Node
	store *store.Store
	term  atomic.Pointer[context.Context]
	// running counts the jobs that wait for the engines, and records the attempts to store a result.
	running, records atomic.Int32
}

func (l *fakeLeader) beginTerm(ctx context.Context) (end func()) {
	term, end := context.WithCancel(ctx)
	l.term.Store(&term)
	return end
}

func (l *fakeLeader) Term() (context.Context, bool) {
	term := l.term.Load()
	if term == nil || (*term).Err() != nil {
		return nil, false
	}
	return *term, true
}

func (l *fakeLeader) Store() *store.Store { return l.store }

func (l *fakeLeader) CurrentView(context.Context) (*store.View, error) { return l.store.View(), nil }

// silentEngines are never ready.
type silentEngines struct {
	snapshots.Engines
	running *atomic.Int32
}

func (e silentEngines) Ready(ctx context.Context) {
	e.running.Add(1)
	defer e.running.Add(-1)
	<-ctx.Done()
}

func (l *fakeLeader) control(context.Context) (swarmv1.ControlClient, error) {
	l.records.Add(1)
	return nil, errors.New("this test stores no results")
}

// startLeader runs the schedule on a manager that does not lead yet, in a swarm with a snapshot that is due.
func startLeader(t *testing.T) *fakeLeader {
	t.Helper()
	settings, err := json.Marshal(snapshot.Settings{
		Repository: restic.Repository{Address: t.TempDir(), Password: "p"},
		Schedule:   snapshot.DefaultSchedule,
		Since:      time.Now().Add(-48 * time.Hour),
	})
	if err != nil {
		t.Fatal(err)
	}
	l := &fakeLeader{store: storetest.New(t)}
	err = l.store.Update(t.Context(), func(tx *store.Tx) error {
		spec := &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: snapshot.SettingsName}, Data: settings}
		return tx.Create(&swarmv1.Secret{Id: "settings", Spec: spec})
	})
	if err != nil {
		t.Fatal(err)
	}
	controller := snapshots.New(snapshots.Config{
		Node: l, Engines: silentEngines{running: &l.running}, Control: l.control,
		RunDir: t.TempDir(), CacheDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
	})
	var running sync.WaitGroup
	running.Go(func() { controller.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return l
}

// wantRunning lets some time pass, and checks how many jobs run then.
func (l *fakeLeader) wantRunning(t *testing.T, after time.Duration, want int32, when string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := l.running.Load(); got != want {
		t.Fatalf("%s, %d jobs run, want %d", when, got, want)
	}
}

func TestSchedule_endsWithTheTerm_andStaysDueForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLeader(t)
		l.wantRunning(t, time.Minute, 0, "before the first term")
		endTerm := l.beginTerm(t.Context())
		l.wantRunning(t, time.Minute, 1, "in the first term")
		endTerm()
		l.wantRunning(t, 0, 0, "at the end of the term")
		l.wantRunning(t, time.Minute, 0, "between the terms")
		l.beginTerm(t.Context())
		l.wantRunning(t, time.Minute, 1, "in the next term")
		if l.records.Load() != 0 {
			t.Error("the canceled work was recorded as an attempt")
		}
	})
}

func TestSchedule_letsTheFormerLeaderRemoveItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLeader(t)
		time.Sleep(4 * time.Second) // the first look at the schedule is a second later
		l.beginTerm(t.Context())
		l.wantRunning(t, 5*time.Second, 0, "five seconds into the term")
		l.wantRunning(t, 5*time.Second, 1, "ten seconds into the term")
	})
}
