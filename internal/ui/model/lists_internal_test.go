package model

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// reads returns when a list is read during a time, in seconds. Each read takes cost. events are when its
// kind is marked.
func reads(t *testing.T, l *list, cost, during time.Duration, events ...time.Duration) []float64 {
	t.Helper()
	var at []float64
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), during)
		defer cancel()
		start, marks := time.Now(), newStaleness()
		l.read = func(context.Context) error {
			at = append(at, time.Since(start).Seconds())
			time.Sleep(cost)
			return nil
		}
		for _, e := range events {
			time.AfterFunc(e, func() { marks.mark(l.kind) })
		}
		if err := pollLists(ctx, marks, l); err != nil {
			t.Error(err)
		}
	})
	return at
}

func TestList_isReadAtAPaceThatFollowsItsCost(t *testing.T) {
	for name, test := range map[string]struct {
		list   list
		cost   time.Duration
		events []time.Duration
		want   []float64
	}{
		"cheap and without events":   {list{costFactor: 40, noEvents: true}, 0, nil, []float64{0, 0.5, 1, 1.5, 2, 2.5}},
		"dear and without events":    {list{costFactor: 20, noEvents: true}, 50 * time.Millisecond, nil, []float64{0, 1.05, 2.1}},
		"with events, but none":      {list{costFactor: 20, idleInterval: time.Minute}, 0, nil, []float64{0}},
		"soon after an event":        {list{costFactor: 20, idleInterval: time.Minute}, 0, []time.Duration{700 * time.Millisecond}, []float64{0, 0.8, 2.8}},
		"late after one if dear":     {list{costFactor: 20, idleInterval: time.Minute}, 100 * time.Millisecond, []time.Duration{700 * time.Millisecond}, []float64{0, 2.1}},
		"once for a group of events": {list{costFactor: 20, idleInterval: time.Minute}, 0, []time.Duration{time.Second, time.Second + 1, time.Second + 2}, []float64{0, 1.1}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := reads(t, &test.list, test.cost, 2900*time.Millisecond, test.events...); !slices.Equal(got, test.want) {
				t.Errorf("read at %v, want %v", got, test.want)
			}
		})
	}
}
