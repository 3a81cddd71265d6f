package loop_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/takeover/loop"
)

// counting returns a loop with the number of the round as its state. It plans step until round last.
func counting(last int, step loop.Step) *loop.Loop[int] {
	round := 0
	return &loop.Loop[int]{
		Interval: time.Second,
		Read: func(context.Context) (int, error) {
			round++
			return round, nil
		},
		Plan: func(round int) ([]loop.Step, error) {
			if round == last {
				return nil, nil
			}
			return []loop.Step{step}, nil
		},
	}
}

func TestRun_retriesAsLongAsTheErrorMayPass(t *testing.T) {
	for _, c := range []struct {
		err  error
		want time.Duration
	}{
		{errdefs.ErrUnavailable, time.Minute},
		{errdefs.ErrPermissionDenied, 20 * time.Second},
		{errdefs.ErrInvalidArgument, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := counting(1000, loop.Step{Do: func(context.Context) error { return c.err }}).Run(t.Context())
			if !errors.Is(err, c.err) || time.Since(began) != c.want {
				t.Errorf("got %v after %v, want %v after %v", err, time.Since(began), c.err, c.want)
			}
		})
	}
}

func TestRun_forgetsFailuresAfterASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		round, err := counting(200, loop.Step{Do: func(context.Context) error {
			calls++
			if calls%50 != 0 {
				return errdefs.ErrUnavailable
			}
			return nil
		}}).Run(t.Context())
		if round != 200 || err != nil {
			t.Errorf("ended in round %d with %v", round, err)
		}
	})
}

func TestRun_announcesOnceAndReportsOnlySuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{errdefs.ErrUnavailable, errdefs.ErrUnavailable, nil}
		l := counting(4, loop.Step{Before: "moving", After: "moved", Do: func(context.Context) error {
			err := results[0]
			results = results[1:]
			return err
		}})
		var got []string
		l.Report = func(sentence string) { got = append(got, sentence) }
		_, err := l.Run(t.Context())
		if err != nil || !slices.Equal(got, []string{"moving", "moved"}) {
			t.Errorf("reported %q, and ended with %v", got, err)
		}
	})
}

func TestRun_pausesLongerAfterASlowRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := counting(2, loop.Wait("waiting")[0])
		read, began := l.Read, time.Now()
		l.CostFactor = 10
		l.Read = func(ctx context.Context) (int, error) {
			<-time.After(time.Second)
			return read(ctx)
		}
		_, err := l.Run(t.Context())
		if err != nil || time.Since(began) != 12*time.Second {
			t.Errorf("ended with %v after %v, want two reads of 1s and a pause of 10s", err, time.Since(began))
		}
	})
}
