//go:build linux

package volumes_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"
)

// history records when containers ran, from the events of the engines themselves. It reads their unix
// sockets, so it also sees a node that is cut off. All machines have the host's clock.
type history struct {
	test      *testing.T // outlasts the subtests that boot nodes
	followers sync.WaitGroup

	mu   sync.Mutex // guards runs
	runs []run
}

// run is the time from a start of a container to its end, which is zero while it runs.
type run struct {
	name, node string
	start, end time.Time
}

func newHistory(t *testing.T) *history {
	h := &history{test: t}
	t.Cleanup(h.followers.Wait)
	return h
}

// follow records the events of an engine from its start until it stops.
func (h *history) follow(t *testing.T, n *node) {
	t.Helper()
	engine, err := client.New(client.WithHost(n.Host()))
	must(t, err)
	stream := engine.Events(h.test.Context(), client.EventsListOptions{
		Since: "1", Filters: client.Filters{}.Add("type", "container").Add("event", "start", "die"),
	})
	h.followers.Go(func() {
		defer engine.Close()
		for {
			select {
			case event := <-stream.Messages:
				h.record(n, event)
			case err := <-stream.Err:
				if h.test.Context().Err() == nil {
					h.test.Logf("the events of %s have ended, as in a power cut: %v", n.Name, err)
				}
				return
			}
		}
	})
}

func (h *history) record(n *node, event events.Message) {
	name, at := event.Actor.Attributes["name"], time.Unix(0, event.TimeNano)
	h.mu.Lock()
	defer h.mu.Unlock()
	if event.Action == events.ActionStart {
		h.runs = append(h.runs, run{name: name, node: n.Name, start: at})
		return
	}
	for i, r := range h.runs {
		if r.name == name && r.node == n.Name && r.end.IsZero() {
			h.runs[i].end = at
		}
	}
}

// endAll records that the containers of a node have ended in a power cut, which has no events.
func (h *history) endAll(n *node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, r := range h.runs {
		if r.node == n.Name && r.end.IsZero() {
			h.runs[i].end = time.Now()
		}
	}
}

// of returns the runs of the containers with a prefix in their name, oldest first.
func (h *history) of(prefix string) []run {
	h.mu.Lock()
	defer h.mu.Unlock()
	runs := slices.DeleteFunc(slices.Clone(h.runs), func(r run) bool { return !strings.HasPrefix(r.name, prefix) })
	slices.SortFunc(runs, func(a, b run) int { return a.start.Compare(b.start) })
	return runs
}

// wantOneAtATime checks that no two containers of a replica have ever run at the same time. It first waits
// for the start of the present task, so that it cannot pass for lack of events.
func (s *swarm) wantOneAtATime(t *testing.T, replica string) {
	t.Helper()
	task := s.running(t, replica)
	eventually(t, func() error {
		if len(s.history.of(task.Name)) == 0 {
			return fmt.Errorf("no engine has reported the start of %s", task.Name)
		}
		return nil
	})
	runs := s.history.of(replica + ".")
	for i, later := range runs[1:] {
		if earlier := runs[i]; earlier.end.IsZero() || earlier.end.After(later.start) {
			t.Fatalf("%s started on %s at %v, while %s ran on %s (until %v)",
				later.name, later.node, later.start, earlier.name, earlier.node, earlier.end)
		}
	}
}
