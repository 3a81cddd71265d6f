//go:build linux

package chaos_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// These are as in testdata/ledger.yaml.
const (
	ledgerService = "ledger_book"
	ledgerVolume  = "ledger_entries"
	ledgerPort    = 8081
)

// ledger has the clients of the stack with failover: auto. Each machine has one that writes to that machine's own port, so
// there is a client on each side of any cut.
type ledger struct {
	last atomic.Int64
	// home and copied are the node of the data and the time of its copy, at the last recovery.
	home   *machine
	copied time.Time

	mu           sync.Mutex // guards the fields below
	acknowledged map[string]time.Time
	newest       string // the start of the newest process that has acknowledged a write
}

// startLedger deploys the stack, and writes until the test ends. No node may be too old for a failover.
func (s *swarm) startLedger(t *testing.T) {
	s.docker(t, "stack", "deploy", "--resolve-image", "never", "--compose-file", "testdata/ledger.yaml", "ledger")
	s.ledger = &ledger{acknowledged: map[string]time.Time{}}
	var writers sync.WaitGroup
	t.Cleanup(writers.Wait)
	for _, m := range s.machines {
		writers.Go(func() {
			for backoff.Sleep(t.Context(), writePause) == nil {
				_ = s.ledger.write(t, m) // it fails on all machines but the home
			}
		})
	}
}

// write appends an entry. The test fails if a process acknowledges it although a newer one has acknowledged another before.
func (l *ledger) write(t *testing.T, m *machine) error {
	l.mu.Lock()
	newest := l.newest
	l.mu.Unlock()
	entry := fmt.Sprint(l.last.Add(1))
	answer, err := requestFrom(t.Context(), m.Name, m, ledgerPort, "/append/"+entry)
	if err != nil {
		return err
	}
	started := answer[0]
	if started < newest {
		t.Errorf("two writers: the ledger of %s on %s has acknowledged a write after that of %s", started, m.Name, newest)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[entry] = time.Now()
	l.newest = max(l.newest, started)
	return nil
}

// checkLedger checks that the ledger serves, and would fail over. An entry may be missing only if it is newer than the
// copy, and older than a failover that skep doctor tells of.
func (s *swarm) checkLedger(t *testing.T) error {
	l := s.ledger
	v, err := s.protectedLedger()
	if err != nil {
		return err
	}
	home := s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return m.Name == v.Current.Node.Hostname })]
	if err := l.write(t, home); err != nil {
		return err
	}
	lost, err := l.lost(t.Context(), home)
	if err != nil {
		return err
	}
	r, err := s.doctor(t.Context(), s.manager())
	if err != nil {
		return err
	}
	for entry, at := range lost {
		isTold := slices.ContainsFunc(r.Notes, func(n finding.Finding) bool { return n.IsEvent && n.Since.After(at) })
		if !isTold || at.Before(l.copied) {
			return fmt.Errorf("the ledger lacks entry %s of %s; the copy was from %s, and the notes are %+v", entry, at, l.copied, r.Notes)
		}
	}
	l.forget(lost)
	l.home = home
	l.copied = v.Standby.Time
	return s.removeGivenUp(t, r)
}

// protectedLedger returns the ledger's volume, or an error if that would not fail over.
func (s *swarm) protectedLedger() (*volumestatus.Volume, error) {
	var volumes []*volumestatus.Volume
	if err := labtest.Get(s.manager().DaemonHost, volumestatus.Path+"?size=false", &volumes); err != nil {
		return nil, err
	}
	for _, v := range volumes {
		isProtected := v.Move == nil && v.Standby.HasCopy() && v.Standby.FailsOver
		if v.Name == ledgerVolume && isProtected {
			return v, nil
		}
	}
	text, _ := json.Marshal(volumes) // they have just been decoded
	return nil, fmt.Errorf("the ledger would not fail over: %s", text)
}

// lost returns the acknowledged entries that the home lacks.
func (l *ledger) lost(ctx context.Context, home *machine) (map[string]time.Time, error) {
	l.mu.Lock()
	lost := maps.Clone(l.acknowledged)
	l.mu.Unlock()
	entries, err := requestFrom(ctx, home.Name, home, ledgerPort, "/entries")
	for _, entry := range entries {
		delete(lost, entry)
	}
	return lost, err
}

func (l *ledger) forget(entries map[string]time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for entry := range entries {
		delete(l.acknowledged, entry)
	}
}

// removeGivenUp deletes the copies that failovers have left, with the command that skep doctor prints.
func (s *swarm) removeGivenUp(t *testing.T, r report) error {
	for _, f := range r.Findings {
		_, name, found := strings.Cut(strings.TrimSuffix(f.Remedy, "."), "docker volume rm ")
		if !found || !strings.Contains(name, ledgerVolume) {
			continue
		}
		t.Logf("operation: delete %s", name)
		if _, err := s.CLI.Output(s.manager().DaemonHost, s.Lab.Dir(), "volume", "rm", name); err != nil {
			return err
		}
	}
	return nil
}

// loseLedgerHome lets a fault that takes the ledger's home away last until another machine serves.
func (s *swarm) loseLedgerHome(t *testing.T, random *rand.Rand) {
	kinds := slices.DeleteFunc(faultKinds(), func(k faultKind) bool { return !slices.Contains(k.named, finding.Node) })
	f := fault{faultKind: oneOf(random, kinds...), t: t, swarm: s, on: s.ledger.home, random: random}
	t.Logf("fault: %s, until the ledger has failed over", f)
	defer f.begin(f)()
	took := labtest.Eventually(t, recoveryLimit, func() error {
		if !slices.ContainsFunc(s.machines, func(m *machine) bool { return m != f.on && s.ledger.write(t, m) == nil }) {
			return errors.New("no other machine serves the ledger")
		}
		return nil
	})
	t.Logf("it has after %.1f s", took.Seconds())
	_ = s.ledger.write(t, f.on) // this fails the test if the old home still answers
}
