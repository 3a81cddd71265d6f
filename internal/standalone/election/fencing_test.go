package election_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/standalone/election"
	"github.com/skep/skep/internal/testing/longtest"
)

// event changes a manager's link to the store.
type event struct {
	Manager int
	Cut     bool
	Delay   time.Duration
	Restart bool
	Then    time.Duration // time until the next event
}

func events(t *rapid.T) []event {
	one := rapid.Custom(func(t *rapid.T) event {
		return event{
			Manager: rapid.IntRange(0, 1).Draw(t, "manager"),
			Cut:     rapid.Bool().Draw(t, "cut"),
			Delay:   time.Duration(rapid.IntRange(0, 900).Draw(t, "delay")) * time.Millisecond,
			Restart: rapid.IntRange(0, 9).Draw(t, "restart") == 0,
			Then:    time.Duration(rapid.IntRange(1, 1500).Draw(t, "then")) * time.Millisecond,
		}
	})
	return rapid.SliceOfN(one, 1, 25).Draw(t, "events")
}

// Whatever happens to the links, two managers are never primary at the same time, and a term context
// is never active while the other manager is primary. Once the links work again, one manager becomes
// primary.
func TestElection_neverHasTwoPrimaries(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		plan := events(rt)
		var fault string
		synctest.Test(t, func(t *testing.T) { fault = run(t, plan) })
		if fault != "" {
			rt.Fatal(fault)
		}
	})
}

func run(t *testing.T, plan []event) (fault string) {
	s := newServer()
	// Without a settle time the lock alone must separate the managers: in a bubble no goroutine is
	// late.
	strict := func(c *election.Config) { c.Settle = -1 }
	managers := []*manager{join(t, s, first, strict), join(t, s, second, strict)}
	work := []context.Context{managers[0].TermContext(), managers[1].TermContext()}
	look := func() {
		synctest.Wait()
		acting := 0
		for i, m := range managers {
			if m.IsPrimary() {
				work[i] = m.TermContext()
			}
			if work[i].Err() == nil {
				acting++
			}
		}
		if acting > 1 && fault == "" {
			fault = fmt.Sprintf("two managers are primary after %s", time.Since(begin))
		}
	}
	for _, ev := range plan {
		m := managers[ev.Manager]
		m.link.set(ev.Cut, ev.Delay)
		if ev.Restart {
			m.stop()
			look()
			managers[ev.Manager] = join(t, s, []string{first, second}[ev.Manager], strict)
		}
		for range ev.Then / time.Millisecond {
			time.Sleep(time.Millisecond)
			look()
		}
	}
	for _, m := range managers {
		m.link.set(false, 0)
	}
	for range (2*ttl + 4*time.Second) / (10 * time.Millisecond) {
		time.Sleep(10 * time.Millisecond)
		look()
	}
	if fault == "" && !managers[0].IsPrimary() && !managers[1].IsPrimary() {
		fault = "no manager is primary although all links work"
	}
	for _, m := range managers {
		m.stop()
	}
	return fault
}

// begin is the start time in a synctest bubble.
var begin = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func bubble(t *testing.T, test func(t *testing.T, s *server)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newServer()) })
}

func TestElection_failsOverWithinTheTTL(t *testing.T) {
	bubble(t, func(t *testing.T, s *server) {
		a := join(t, s, first)
		a.await(t, "the first manager is primary", a.IsPrimary)
		b := join(t, s, second)
		time.Sleep(10 * ttl)
		silent := time.Now()
		a.link.set(true, 0)
		b.await(t, "the second manager is primary", b.IsPrimary)
		if took := time.Since(silent); took > ttl+50*time.Millisecond {
			t.Errorf("the failover took %s with a TTL of %s and a settle time of 50ms", took, ttl)
		}
	})
}

func TestElection_campaignsAgainSoon_whenTheStoreComesBack(t *testing.T) {
	bubble(t, func(t *testing.T, s *server) {
		a := join(t, s, first)
		a.await(t, "the manager is primary", a.IsPrimary)
		a.link.set(true, 0)
		time.Sleep(time.Hour)
		if a.IsPrimary() {
			t.Fatal("a manager is still primary after an hour without the store")
		}
		back := time.Now()
		a.link.set(false, 0)
		a.await(t, "the manager is primary again", a.IsPrimary)
		if took := time.Since(back); took > 2*time.Second {
			t.Errorf("the manager became primary %s after the store was back, want at most 2s", took)
		}
	})
}

func TestElection_keepsTheKnownPrimary_whileTheStoreIsDown(t *testing.T) {
	bubble(t, func(t *testing.T, s *server) {
		a := join(t, s, first)
		a.await(t, "the first manager is primary", a.IsPrimary)
		b := join(t, s, second)
		b.await(t, "the second manager knows the primary", b.follows(first))
		b.link.set(true, 0)
		time.Sleep(time.Minute)
		if !b.follows(first)() {
			t.Error("a replica without the store no longer knows the primary")
		}
		a.stop()
		c := join(t, s, "192.0.2.3:3376")
		c.await(t, "the third manager is primary", c.IsPrimary)
		b.link.set(false, 0)
		b.await(t, "the second manager knows the third as primary", b.follows("192.0.2.3:3376"))
	})
}

func TestElection_waitsForTheSettleTime(t *testing.T) {
	bubble(t, func(t *testing.T, s *server) {
		began := time.Now()
		a := join(t, s, first, func(c *election.Config) { c.Settle = 3 * time.Second })
		time.Sleep(2 * time.Second)
		if _, ok := a.Primary(); ok || a.IsPrimary() {
			t.Error("a manager is primary before the settle time has passed")
		}
		a.await(t, "the manager is primary", a.IsPrimary)
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("the manager became primary after %s, want 3s", took)
		}
	})
}
