package wake_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

func TestJob_servesRequestsTogether(t *testing.T) {
	const s = time.Second
	type request struct{ at, in time.Duration }
	for name, c := range map[string]struct {
		requests []request
		want     []time.Duration // when the calls begin; each takes 10 s
	}{
		"none":                   {nil, nil},
		"now":                    {[]request{{s, 0}}, []time.Duration{s}},
		"an earlier one wins":    {[]request{{0, 30 * s}, {s, 2 * s}}, []time.Duration{3 * s}},
		"a later one is covered": {[]request{{0, 3 * s}, {s, 30 * s}}, []time.Duration{3 * s}},
		"a burst during a call":  {[]request{{0, 0}, {s, 0}, {2 * s, 0}}, []time.Duration{0, 10 * s}},
		"later, during a call":   {[]request{{0, 0}, {s, 20 * s}}, []time.Duration{0, 21 * s}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var job wake.Job
				var got []time.Duration
				began := time.Now()
				stop := job.Start(func() {
					got = append(got, time.Since(began))
					time.Sleep(10 * s)
				})
				for _, r := range c.requests {
					time.Sleep(r.at - time.Since(began))
					job.NotifyIn(r.in)
				}
				time.Sleep(time.Hour)
				stop()
				if !slices.Equal(got, c.want) {
					t.Errorf("calls at %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestJob_stopWaitsAndKeepsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var job wake.Job
		var calls atomic.Int32
		work := func() {
			time.Sleep(time.Second)
			calls.Add(1)
		}
		job.Notify()
		stop := job.Start(work)
		synctest.Wait()
		job.Notify()
		stop()
		if got := calls.Load(); got != 1 {
			t.Fatalf("%d calls have ended when stop returns, want 1", got)
		}
		time.Sleep(time.Hour)
		if got := calls.Load(); got != 1 {
			t.Fatalf("%d calls an hour after stop, want 1", got)
		}
		stop = job.Start(work)
		time.Sleep(time.Hour)
		stop()
		if got := calls.Load(); got != 2 {
			t.Errorf("%d calls after the second start, want 2", got)
		}
	})
}

func TestJob_missesNoRequest(t *testing.T) {
	var job wake.Job
	var asked, inside atomic.Int32
	const last = 10_000
	done := wake.New()
	defer job.Start(func() {
		if inside.Add(1) > 1 {
			t.Error("two calls at a time")
		}
		defer inside.Add(-1)
		if asked.Load() == last {
			done.Notify()
		}
	})()
	for i := range last {
		asked.Add(1)
		job.NotifyIn(time.Duration(i%3) * time.Microsecond)
	}
	<-done
}
