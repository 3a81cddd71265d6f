package kvstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func list(name string) kvstore.Snapshot {
	return kvstore.Snapshot{Pairs: []kvstore.Pair{{Key: name, Value: name}}}
}

// runWatch sends the snapshots and errors in sent, then reads the pending ones.
func runWatch(t *testing.T, retry time.Duration, sent ...kvstore.Snapshot) (got []kvstore.Snapshot) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		all := make(chan struct{})
		feed := kvstore.RunWatch(ctx, retry, func(ctx context.Context, send func([]kvstore.Pair)) error {
			for len(sent) > 0 {
				s := sent[0]
				if sent = sent[1:]; s.Err != nil {
					return s.Err
				}
				send(s.Pairs)
			}
			close(all)
			<-ctx.Done()
			return nil
		})
		<-all
		for {
			synctest.Wait()
			select {
			case s := <-feed:
				got = append(got, s)
				continue
			default:
			}
			cancel()
			for range feed {
				t.Error("got a snapshot after the end of the context")
			}
			return
		}
	})
	return got
}

func TestRunWatch_keepsTheLatestListForASlowReader(t *testing.T) {
	got := runWatch(t, time.Hour, list("a"), list("b"), list("c"))
	if diff := cmp.Diff([]kvstore.Snapshot{list("c")}, got); diff != "" {
		t.Error(diff)
	}
}

func TestRunWatch_keepsAListBeforeAnError(t *testing.T) {
	down := errors.New("down")
	got := runWatch(t, time.Hour, list("a"), kvstore.Snapshot{Err: down})
	if len(got) != 2 || got[0].Err != nil || got[1].Err != down {
		t.Errorf("got %v", got)
	}
	got = runWatch(t, time.Hour, kvstore.Snapshot{Err: down}, list("a"))
	if len(got) != 2 || got[0].Err != down || got[1].Err != nil {
		t.Errorf("got %v", got)
	}
}

func TestRunWatch_reportsAnOutageOnce(t *testing.T) {
	first, second := errors.New("down"), errors.New("still down")
	got := runWatch(t, time.Hour, kvstore.Snapshot{Err: first}, kvstore.Snapshot{Err: second})
	if len(got) != 1 || got[0].Err != first {
		t.Errorf("got %v", got)
	}
	got = runWatch(t, time.Hour, kvstore.Snapshot{Err: first}, list("a"), kvstore.Snapshot{Err: second})
	if len(got) != 2 || got[1].Err != second {
		t.Errorf("an error after a list must be sent: got %v", got)
	}
}

func TestRunWatch_retriesAfterADelayOnErrorsOnly(t *testing.T) {
	for _, tc := range []struct {
		name        string
		retry, want time.Duration
		err         error
	}{
		{"down, with a long time between tries", time.Hour, time.Second, errors.New("down")},
		{"down, with a short one", 10 * time.Millisecond, 10 * time.Millisecond, errors.New("down")},
		{"not down", time.Hour, 0, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				var tries []time.Time
				for range kvstore.RunWatch(ctx, tc.retry, func(context.Context, func([]kvstore.Pair)) error {
					if tries = append(tries, time.Now()); len(tries) == 2 {
						cancel()
					}
					return tc.err
				}) {
					// Until it is closed.
				}
				if got := tries[1].Sub(tries[0]); got != tc.want {
					t.Errorf("tried again after %v, want %v", got, tc.want)
				}
			})
		})
	}
}
