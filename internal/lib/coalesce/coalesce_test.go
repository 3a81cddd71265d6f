package coalesce_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/lib/coalesce"
)

// source numbers its reads. Each one returns when it gets a result.
type source struct {
	coalesce.Group[int]
	reads   int
	results chan error
	got     chan int // what callers have got; -1 for an error
}

func newSource() *source { return &source{results: make(chan error), got: make(chan int, 100)} }

func (s *source) call(ctx context.Context, key string) {
	go func() {
		n, err := s.Do(ctx, key, func(context.Context) (int, error) {
			s.reads++
			return s.reads, <-s.results
		})
		if err != nil {
			n = -1
		}
		s.got <- n
	}()
	synctest.Wait()
}

func (s *source) expect(t *testing.T, want ...int) {
	t.Helper()
	synctest.Wait()
	var got []int
	for len(s.got) > 0 {
		got = append(got, <-s.got)
	}
	if !slices.Equal(got, want) {
		t.Errorf("callers have got %v, want %v", got, want)
	}
}

func TestDo_sharesOnlyReadsThatBeginAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource()
		for range 4 {
			s.call(t.Context(), "a")
		}
		s.results <- nil
		s.expect(t, 1)
		s.call(t.Context(), "a")
		s.results <- nil
		s.expect(t, 2, 2, 2)
		s.results <- nil
		s.expect(t, 3)
	})
}

func TestDo_sharesNoErrorsAndEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource()
		impatient, cancel := context.WithCancel(t.Context())
		for _, ctx := range []context.Context{t.Context(), impatient, t.Context(), t.Context()} {
			s.call(ctx, "a")
		}
		cancel()
		s.expect(t, -1)
		for i, err := range []error{nil, errors.New("failed"), nil} {
			s.results <- err
			s.expect(t, []int{1, -1, 3}[i])
		}
	})
}

func TestDo_doesNotWaitForOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource()
		s.call(t.Context(), "a")
		n, err := s.Do(t.Context(), "b", func(context.Context) (int, error) { return 7, nil })
		if n != 7 || err != nil {
			t.Errorf("got %d, %v, want 7", n, err)
		}
		s.results <- nil
	})
}
