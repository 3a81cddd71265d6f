package dispatcher

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

func TestSessionTracker_inALargeSwarmWaitsOnlyIfTheNodesAreProbablyAlive(t *testing.T) {
	const nodes = 5000
	for _, c := range []struct {
		name    string
		silent  int    // the first nodes
		manager string // of node 0
		want    time.Duration
	}{
		{"a few nodes", 10, "", 9 * time.Second},
		{"nodes of a manager that works", 10, "4999", 9 * time.Second},
		{"a manager", 1, "0", 9 * time.Second},
		{"a manager and its nodes", 10, "1", 30 * time.Second},
		{"a fifth of all nodes", nodes / 5, "", 30 * time.Second},
	} {
		r, began := newSessionTracker(), time.Now()
		for i := range nodes {
			r.expect(fmt.Sprint(i), began, began.Add(missedHeartbeats*maxPeriod), maxPeriod)
		}
		r.setManager("0", c.manager)
		var down time.Duration
		for at := maxPeriod; down == 0 && at < time.Minute; at += maxPeriod {
			for i := c.silent; i < nodes; i++ {
				_, _ = r.heartbeat(fmt.Sprint(i), "", began.Add(at), maxPeriod) // counts without a session, too
			}
			r.expire(began.Add(at), func(id string) {
				if id == "0" {
					down = at
				}
			})
		}
		if down != c.want {
			t.Errorf("%s silent: down after %v, want %v", c.name, down, c.want)
		}
	}
}

func TestSessionTracker_waitsForTheLastNodesOfALargeSwarmToReconnect(t *testing.T) {
	const nodes, perSecond = 10_000, 350
	r, began := newSessionTracker(), time.Now()
	for i := range nodes {
		r.expect(fmt.Sprint(i), began, began.Add(time.Duration(i)*time.Millisecond+missedHeartbeats*maxPeriod), maxPeriod)
	}
	down := 0
	for second := range nodes/perSecond + 2 {
		now := began.Add(time.Duration(second) * time.Second)
		for i := range min(second*perSecond, nodes) {
			_, _ = r.heartbeat(fmt.Sprint(i*7919%nodes), "", now, maxPeriod) // not in the order of their deadlines
		}
		r.expire(now, func(string) { down++ })
	}
	if down > 0 {
		t.Errorf("%d nodes went down while others were still reconnecting", down)
	}
}

// A large manager is often a little late, for example while it collects garbage.
func TestSessionTracker_ofALateManagerWaitsLongerOnlyForNodesThatReconnect(t *testing.T) {
	const nodes = 10_000
	r, began := newSessionTracker(), time.Now()
	for i := range nodes {
		id := fmt.Sprint(i)
		_, signal, err := r.open(id, "", began, maxPeriod, func() {})
		if err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			r.disconnect(id, signal)
		}
	}
	down := map[string]time.Duration{}
	for at := maxPeriod; at <= 2*time.Minute; at += maxPeriod {
		now := began.Add(at)
		for i := 2; i < nodes; i++ {
			_, _ = r.heartbeat(fmt.Sprint(i), "", now, maxPeriod)
		}
		r.extendDeadlines(now, 0)
		r.expire(now, func(id string) { down[id] = at })
	}
	if want := (map[string]time.Duration{"0": 15 * time.Second, "1": time.Minute}); !maps.Equal(down, want) {
		t.Errorf("down after %v, want %v", down, want)
	}
}
