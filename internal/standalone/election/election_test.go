package election_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skep/skep/internal/standalone/election"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	first  = "192.0.2.1:3376"
	second = "192.0.2.2:3376"
)

// manager is an election that runs until the end of the test.
type manager struct {
	*election.Election
	link *client
	stop func()
}

func join(t *testing.T, s *server, advertise string, change ...func(*election.Config)) *manager {
	t.Helper()
	m := &manager{link: &client{server: s}}
	cfg := election.Config{Store: m.link, Prefix: "cluster1", Advertise: advertise, TTL: ttl}
	for _, c := range change {
		c(&cfg)
	}
	e, err := election.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	m.Election = e
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := e.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	m.stop = func() { cancel(); <-done }
	t.Cleanup(m.stop)
	return m
}

// ttl is short for tests in real time; in a synctest bubble it does not matter.
const ttl = 600 * time.Millisecond

// await waits until holds returns true.
func (m *manager) await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	limit := time.After(20 * ttl)
	for {
		changed := m.Changed()
		if holds() {
			return
		}
		select {
		case <-changed:
		case <-limit:
			t.Fatalf("timeout waiting until %s", what)
		}
	}
}

func (m *manager) follows(address string) func() bool {
	return func() bool { got, ok := m.Primary(); return ok && got == address }
}

func TestElection_electsOnePrimary_andReportsItToTheOther(t *testing.T) {
	s := newServer()
	a := join(t, s, first)
	a.await(t, "the only manager is primary", a.IsPrimary)
	b := join(t, s, second)
	b.await(t, "the second manager knows the first as primary", b.follows(first))
	if b.IsPrimary() {
		t.Error("both managers are primary")
	}
	if address, ok := a.Primary(); !ok || address != first {
		t.Errorf("Primary() on the primary = %q, want %q", address, first)
	}
	if role, primary := a.Role(); role != "primary" || primary != "" {
		t.Errorf("Role() of the primary = %q, %q", role, primary)
	}
	if role, primary := b.Role(); role != "replica" || primary != first {
		t.Errorf("Role() of the replica = %q, %q", role, primary)
	}
}

func TestElection_gracefulStopReleasesTheLock(t *testing.T) {
	s := newServer()
	long := func(c *election.Config) { c.TTL = time.Hour }
	a := join(t, s, first, long)
	a.await(t, "the first manager is primary", a.IsPrimary)
	acting := a.TermContext()
	b := join(t, s, second, long)
	b.await(t, "the second manager knows the primary", b.follows(first))
	a.stop()
	if a.IsPrimary() || acting.Err() == nil {
		t.Error("a stopped manager is still primary")
	}
	if _, ok := a.Primary(); ok {
		t.Error("a stopped manager still returns a primary")
	}
	b.await(t, "the second manager is primary", b.IsPrimary)
}

func TestElection_aLostLeaseCancelsTheTermContext(t *testing.T) {
	s := newServer()
	a := join(t, s, first)
	a.await(t, "the first manager is primary", a.IsPrimary)
	b := join(t, s, second)
	b.await(t, "the second manager knows the primary", b.follows(first))
	acting := a.TermContext()
	if acting.Err() != nil {
		t.Fatal("the primary must not act:", context.Cause(acting))
	}
	a.link.set(true, 0)
	b.await(t, "the second manager is primary", b.IsPrimary)
	if a.IsPrimary() {
		t.Error("both managers are primary")
	}
	select {
	case <-acting.Done():
	case <-time.After(ttl):
		t.Fatal("the term context is not cancelled after the lease was lost")
	}
	if cause := context.Cause(acting); !errors.Is(cause, election.ErrNotPrimary) {
		t.Errorf("the term context was cancelled with the cause %v, want ErrNotPrimary", cause)
	}
	if late := a.TermContext(); !errors.Is(context.Cause(late), election.ErrNotPrimary) {
		t.Error("a manager without a lease has an active term context")
	}
	a.link.set(false, 0)
	a.await(t, "the first manager knows the second as primary", a.follows(second))
	b.stop()
	a.await(t, "the first manager is primary again", a.IsPrimary)
	if acting.Err() == nil {
		t.Error("the context of the first term is active again in the second")
	}
}

func TestElection_anOverwrittenKeyEndsTheTerm(t *testing.T) {
	t.Run("overwritten", func(t *testing.T) {
		s := newServer()
		a := join(t, s, first)
		a.await(t, "the manager is primary", a.IsPrimary)
		s.overwrite(second)
		a.await(t, "the manager knows the primary in the store", a.follows(second))
	})
	t.Run("deleted", func(t *testing.T) {
		s := newServer()
		a := join(t, s, first)
		a.await(t, "the manager is primary", a.IsPrimary)
		acting := a.TermContext()
		s.wipe()
		select {
		case <-acting.Done():
		case <-time.After(10 * ttl):
			t.Fatal("the manager is still primary although its lock was overwritten")
		}
		a.await(t, "the manager has the lock again", a.IsPrimary)
	})
}

func TestElection_ignoresInvalidAddresses(t *testing.T) {
	s := newServer()
	s.overwrite("user@evil/path")
	blocked := func(c *election.Config) { c.Settle = time.Hour }
	a := join(t, s, first, blocked)
	s.overwrite(second)
	a.await(t, "the manager knows the primary with a valid address", a.follows(second))
	s.overwrite("user@evil/path")
	a.await(t, "the manager knows no primary with an invalid address", func() bool { _, ok := a.Primary(); return !ok })
}

func TestElection_beforeRunHasNoPrimary(t *testing.T) {
	e, err := election.New(election.Config{Store: &client{server: newServer()}, Advertise: first})
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := e.Primary(); ok || e.IsPrimary() || e.TermContext().Err() == nil {
		t.Error("an election has a primary before Run")
	}
}

func TestNew_rejectsInvalidConfigurations(t *testing.T) {
	store := &client{server: newServer()}
	for name, cfg := range map[string]election.Config{
		"no store":       {Advertise: first},
		"no address":     {Store: store},
		"no port":        {Store: store, Advertise: "192.0.2.1"},
		"a negative TTL": {Store: store, Advertise: first, TTL: -1},
	} {
		if _, err := election.New(cfg); err == nil {
			t.Errorf("New accepted %s", name)
		}
	}
}
