package pace_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/pace"
)

// request makes a request that takes a given time.
func request(f *pace.Foreground, d time.Duration) {
	defer f.Begin()()
	time.Sleep(d)
}

// yield returns how long Yield has blocked.
func yield(ctx context.Context, f *pace.Foreground) time.Duration {
	began := time.Now()
	f.Yield(ctx)
	return time.Since(began)
}

func TestYield_waitsOnlyForLateRequests(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ usual, age, rest, want time.Duration }{
		"a young request":             {usual: ms, age: 2 * ms, rest: 20 * ms},
		"a late request":              {usual: ms, age: 10 * ms, rest: 20 * ms, want: 20 * ms},
		"a request that hangs":        {usual: ms, age: 10 * ms, rest: time.Minute, want: 100 * ms},
		"in time on a slow network":   {usual: 80 * ms, age: 70 * ms, rest: 10 * ms},
		"late even on a slow network": {usual: 80 * ms, age: 90 * ms, rest: 10 * ms, want: 10 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var f pace.Foreground
				var requests sync.WaitGroup
				defer requests.Wait()
				request(&f, c.usual)
				requests.Go(func() { request(&f, c.age+c.rest) })
				time.Sleep(c.age)
				if got := yield(t.Context(), &f); got != c.want {
					t.Errorf("Yield has blocked for %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestYield_learnsThatTheNetworkHasBecomeSlower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f pace.Foreground
		request(&f, time.Millisecond)
		for range 300 {
			request(&f, 30*time.Millisecond)
		}
		defer f.Begin()()
		time.Sleep(29 * time.Millisecond)
		if got := yield(t.Context(), &f); got != 0 {
			t.Errorf("Yield has blocked for %v, although the request is as slow as all recent ones", got)
		}
	})
}

func TestYield_leavesAQuarterOfTheTimeToBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f pace.Foreground
		defer f.Begin()()
		worked := time.Duration(0)
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); worked += time.Millisecond {
			f.Yield(t.Context())
			time.Sleep(time.Millisecond)
		}
		if worked < 2400*time.Millisecond || worked > 2600*time.Millisecond {
			t.Errorf("it has worked for %v of 10s beside a request that hangs, want a quarter", worked)
		}
	})
}

func TestYield_endsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f pace.Foreground
		defer f.Begin()()
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if got := yield(ctx, &f); got != time.Millisecond {
			t.Errorf("Yield has blocked for %v, want 1ms", got)
		}
	})
}
