//go:build linux

package ha_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

const (
	// loadEvery is the time between two create requests to one manager, regardless of pending ones.
	loadEvery = 500 * time.Millisecond
	// loadTimeout is how long a client waits for a response.
	loadTimeout = 45 * time.Second
	// loadRetry is the delay before a failed request is retried with the same name.
	loadRetry = 100 * time.Millisecond
)

// create is a request to create a container, with its result.
type create struct {
	name, via   string
	sent, ended time.Time
	status      int
	id, message string
	err         error
}

func (c create) acknowledged() bool { return c.err == nil && c.status == http.StatusCreated }

func (c create) String() string {
	return fmt.Sprintf("%s via %s: %d %s%v after %s", c.name, c.via, c.status, c.message, c.err, c.ended.Sub(c.sent).Round(time.Millisecond))
}

// load has clients that continuously create containers through all managers. A failed request is
// retried through the next manager with the same name, as users do, which would reveal duplicates.
type load struct {
	managers []*manager
	stop     context.CancelFunc
	sending  sync.WaitGroup
	waiting  sync.WaitGroup

	mu   sync.Mutex
	made []create // completed requests; guarded by mu
}

// startLoad starts the load; finish ends it.
func startLoad(t *testing.T, prefix string, managers ...*manager) *load {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{managers: managers, stop: cancel}
	for i := range managers {
		l.sending.Go(func() { l.send(ctx, prefix, i) })
	}
	t.Cleanup(func() { cancel(); l.sending.Wait(); l.waiting.Wait() })
	return l
}

func (l *load) send(ctx context.Context, prefix string, i int) {
	tick := time.NewTicker(loadEvery)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		name := fmt.Sprintf("%s-%s-%d", prefix, l.managers[i].name, n)
		l.waiting.Go(func() {
			for try := range 2 {
				c := createVia(l.managers[(i+try)%len(l.managers)], name)
				l.mu.Lock()
				l.made = append(l.made, c)
				l.mu.Unlock()
				if c.acknowledged() || ctx.Err() != nil {
					return
				}
				time.Sleep(loadRetry)
			}
		})
	}
}

// createVia creates a container through a manager.
func createVia(m *manager, name string) create {
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	c := create{name: name, via: m.name, sent: time.Now()}
	var text []byte
	c.status, text, c.err = ask(ctx, m.socket, http.MethodPost, "/containers/create?name="+name,
		`{"Image":"`+image+`","Cmd":["tiny","sleep"],"HostConfig":{"NetworkMode":"none"}}`)
	c.ended = time.Now()
	var answer struct{ Id, Message string }
	_ = json.Unmarshal(text, &answer)
	c.id, c.message = answer.Id, answer.Message
	return c
}

// completed returns the completed requests.
func (l *load) completed() []create {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.made)
}

// finish ends the load and returns all requests.
func (l *load) finish() []create {
	l.stop()
	l.sending.Wait()
	l.waiting.Wait()
	return l.completed()
}

// servedAfter waits for the first acknowledged create request through a manager that was sent after
// moment, and returns the time from moment until then.
func (l *load) servedAfter(t *testing.T, moment time.Time, via *manager, within time.Duration) time.Duration {
	t.Helper()
	var first time.Duration
	labtest.Eventually(t, within+5*time.Second, func() error {
		var last string
		for _, c := range l.completed() {
			if c.sent.After(moment) && c.via == via.name {
				if c.acknowledged() {
					first = c.ended.Sub(moment)
					return nil
				}
				last = c.String()
			}
		}
		return fmt.Errorf("no create through %s has succeeded; the last: %s\n%s", via.name, last, via.Tail(3000))
	})
	if first > within {
		t.Errorf("the first create through %s has succeeded after %s, want %s at most", via.name, first, within)
	}
	return first
}

// foundContainer is a container in the list of its engine.
type foundContainer struct {
	engine, socket, id, name string
	running                  bool
}

// onEngines lists the containers of all engines except those that are down.
func (s *testLab) onEngines(t *testing.T, but ...string) []foundContainer {
	t.Helper()
	var all []foundContainer
	for _, m := range s.Lab.Machines() {
		if slices.Contains(but, m.Name) {
			continue
		}
		socket := strings.TrimPrefix(m.Host(), "unix://")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		status, body, err := ask(ctx, socket, http.MethodGet, "/containers/json?all=1", "")
		cancel()
		if err != nil || status != http.StatusOK {
			t.Fatalf("ask %s: %d %s %v", m.Name, status, body, err)
		}
		var list []struct {
			Id, State string
			Names     []string
		}
		if err := json.Unmarshal(body, &list); err != nil {
			t.Fatal(err)
		}
		for _, c := range list {
			all = append(all, foundContainer{m.Name, socket, c.Id, strings.TrimPrefix(c.Names[0], "/"), c.State == "running"})
		}
	}
	return all
}

// checkContainers compares the responses with the containers on the engines: every acknowledged
// container must exist, and none may exist twice.
func (s *testLab) checkContainers(t *testing.T, made []create) {
	t.Helper()
	acknowledged, wanted := map[string]string{}, map[string]bool{}
	failures := map[string]int{}
	for _, c := range made {
		wanted[c.name] = true
		if !c.acknowledged() {
			failures[fmt.Sprintf("%d %s %v", c.status, strings.ReplaceAll(c.message, c.name, "NAME"), c.err)]++
			continue
		}
		if other, twice := acknowledged[c.name]; twice {
			t.Errorf("%s was acknowledged twice: %s and %s", c.name, other, c.id)
		}
		acknowledged[c.name] = c.id
	}
	// Leftovers of requests with an unknown outcome are removed soon.
	var faults []string
	labtest.Eventually(t, 20*time.Second, func() error {
		faults = nil
		byName := map[string][]foundContainer{}
		for _, one := range s.onEngines(t) {
			byName[one.name] = append(byName[one.name], one)
		}
		for name, found := range byName {
			if wanted[name] && len(found) > 1 {
				faults = append(faults, fmt.Sprintf("%s is there %d times: %v", name, len(found), found))
			}
		}
		for name, id := range acknowledged {
			if !slices.ContainsFunc(byName[name], func(one foundContainer) bool { return one.id == id }) {
				faults = append(faults, fmt.Sprintf("%s was acknowledged as %s, and is lost: %v", name, id, byName[name]))
			}
		}
		if len(faults) > 0 {
			return fmt.Errorf("%d faults: %q", len(faults), faults[:min(5, len(faults))])
		}
		return nil
	})
	t.Logf("%d containers wanted, %d acknowledged, each there once", len(wanted), len(acknowledged))
	for text, n := range failures {
		t.Logf("  %d times: %.300s", n, text)
	}
	if len(acknowledged) == 0 {
		t.Error("the load has created nothing")
	}
}
