package ondemand

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/skepclient"
)

// start runs a Poller whose answers are the numbers of its requests. fail gets that number.
func start(t *testing.T, interval time.Duration, fail func(context.Context, int32) error) (*Poller[int32], *atomic.Int32) {
	var count atomic.Int32
	read := func(ctx context.Context) (int32, error) {
		n := count.Add(1)
		return n, fail(ctx, n)
	}
	p := New(read, interval, 5*time.Second)
	go func() { _ = p.Run(t.Context()) }()
	return p, &count
}

func never(context.Context, int32) error { return nil }

// keepOpen calls Get as an open page does.
func keepOpen(p *Poller[int32], d time.Duration) {
	for began := time.Now(); time.Since(began) < d; <-time.After(700 * time.Millisecond) {
		p.Get()
	}
}

func TestPoller_asksOnlyWhileAPageIsOpen(t *testing.T) {
	for interval, want := range map[time.Duration]int32{5 * time.Second: 13, 5 * time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			p, count := start(t, interval, never)
			<-time.After(time.Hour)
			keepOpen(p, 58*time.Second)
			<-time.After(time.Hour)
			if count.Load() != want {
				t.Errorf("%d requests with the interval %v, want %d", count.Load(), interval, want)
			}
		})
	}
}

func TestPoller_returnsNoOldAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := start(t, 5*time.Second, never)
		p.Await(t.Context())
		if got := p.Get(); got.Value != 1 || got.IsPending {
			t.Errorf("the first answer is %+v", got)
		}
		<-time.After(time.Minute)
		if got := p.Get(); got.Value != 0 || !got.IsPending {
			t.Errorf("a minute later, the answer is %+v", got)
		}
	})
}

func TestPoller_dropsTheValueAfterAFailure(t *testing.T) {
	for want, fail := range map[string]func(context.Context) error{
		"broken": func(context.Context) error { return errors.New("broken") },
		"no answer within 5s": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, _ := start(t, 5*time.Second, func(ctx context.Context, n int32) error {
				if n == 1 {
					return nil
				}
				return fail(ctx)
			})
			keepOpen(p, 12*time.Second)
			if got := p.Get(); got.Value != 0 || got.Failure != want {
				t.Errorf("got %+v, want the failure %q", got, want)
			}
		})
	}
}

func TestPoller_rarelyAsksAServerWithoutTheRoute(t *testing.T) {
	for _, refusal := range []error{skepclient.ErrNoRoute, errdefs.ErrPermissionDenied} {
		synctest.Test(t, func(t *testing.T) {
			p, count := start(t, 5*time.Second, func(context.Context, int32) error { return refusal })
			keepOpen(p, 90*time.Second)
			if got := p.Get(); !got.IsUnsupported || got.Failure != "" || count.Load() != 2 {
				t.Errorf("after %d times %q, the answer is %+v", count.Load(), refusal, got)
			}
		})
	}
}
