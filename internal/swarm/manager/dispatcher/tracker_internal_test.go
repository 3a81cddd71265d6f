package dispatcher

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

// known is what the reference implementation below knows about a node.
type known struct {
	session    string
	heard, due time.Time
	period     time.Duration // last sent to the node
	waited     bool          // has a deadline
}

// The tracker is compared with a reference implementation that scans all nodes each time.
func TestSessionTracker_expiresExactlyTheNodesThatMissedTheirDeadlines(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		r := newSessionTracker()
		nodes := map[string]*known{}
		now := time.Unix(1000, 0)
		var distrust time.Time
		id := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f", "g"})
		later := func() time.Time {
			return now.Add(time.Duration(rapid.IntRange(1, 20).Draw(t, "due")) * time.Second)
		}
		period := func() time.Duration {
			return time.Duration(rapid.IntRange(1, 5).Draw(t, "period")) * time.Second
		}
		t.Repeat(map[string]func(*rapid.T){
			"expect": func(t *rapid.T) {
				n, heard, until, every := id.Draw(t, "node"), rapid.SampledFrom([]time.Time{{}, now}).Draw(t, "heard"), later(), period()
				r.expect(n, heard, until, every)
				if k := nodes[n]; k == nil || k.session == "" {
					nodes[n] = &known{heard: heard, due: until, period: every, waited: true}
				}
			},
			"begin": func(t *rapid.T) {
				n, every := id.Draw(t, "node"), period()
				if nodes[n] == nil {
					nodes[n] = &known{}
				}
				k := nodes[n]
				session, _, err := r.open(n, k.session, now, every, func() {})
				if k.heard, k.due, k.period, k.waited = now, now.Add(missedHeartbeats*every+writeTimeout), every, true; err == nil {
					k.session = session
				}
			},
			"beat": func(t *rapid.T) {
				n, every := id.Draw(t, "node"), rapid.SampledFrom([]time.Duration{0, period()}).Draw(t, "told")
				k := nodes[n]
				if k == nil {
					k = &known{}
				}
				_, err := r.heartbeat(n, k.session, now, every)
				if k.waited {
					if k.heard = now; every > 0 {
						k.period = every
					}
					if until := now.Add(missedHeartbeats * k.period); k.session != "" || until.After(k.due) {
						k.due = until
					}
				}
				if (err == nil) != (k.session != "") {
					t.Fatalf("heartbeat of %s in session %q: unexpected result %v", n, k.session, err)
				}
			},
			"remove": func(t *rapid.T) {
				n := id.Draw(t, "node")
				r.remove(n)
				delete(nodes, n)
			},
			"sleep": func(t *rapid.T) {
				r.extendDeadlines(now, time.Second)
				distrust = now.Add(outageTimeout)
				for _, k := range nodes {
					if k.waited {
						k.due = k.due.Add(time.Second)
						if !k.heard.IsZero() {
							k.heard = k.heard.Add(time.Second)
						}
					}
				}
			},
			"expire": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 10).Draw(t, "pass")) * time.Second)
				var silent, want []string
				spared, next := r.expire(now, func(n string) { silent = append(silent, n) })
				quiet, all := 0, 0
				for _, k := range nodes {
					if !k.heard.IsZero() && now.Before(k.due.Add(outageTimeout)) {
						all++
						if now.Sub(k.heard) >= k.period*3/2 {
							quiet++
						}
					}
				}
				wantSpared := 0
				var first time.Time
				for n, k := range nodes {
					if k.waited && !k.due.After(now) {
						end := k.heard.Add(outageTimeout)
						if end.After(now) && (now.Before(distrust) || quiet > 1 && float64(quiet) > float64(all)/3) {
							wantSpared++
							if k.due = now.Add(missedHeartbeats * k.period); k.due.After(end) {
								k.due = end
							}
						} else {
							want = append(want, n)
							k.session, k.due, k.waited = "", now, false
						}
					}
					if k.waited && (first.IsZero() || k.due.Before(first)) {
						first = k.due
					}
				}
				slices.Sort(silent)
				slices.Sort(want)
				if !slices.Equal(silent, want) || spared != wantSpared || !next.Equal(first) {
					t.Fatalf("got %v, %d spared, next at %v; want %v, %d, %v", silent, spared, next, want, wantSpared, first)
				}
			},
		})
	})
}

// All nodes may be silent at once; the cost must not grow with the square of their number.
func BenchmarkSessionTracker_allNodesSilent(b *testing.B) {
	const nodes, period = 10_000, time.Second
	for b.Loop() {
		r, now := newSessionTracker(), time.Unix(1000, 0)
		for i := range nodes {
			heard := now.Add(time.Duration(i) * period / nodes)
			r.expect(fmt.Sprint(i), heard, heard.Add(missedHeartbeats*period), period)
		}
		for end := now.Add(outageTimeout + 2*period); now.Before(end); now = now.Add(minExpireInterval) {
			r.expire(now, func(string) {})
		}
	}
}
