package pace

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue_givesTurnsInOrderAndSkipsCallersThatGaveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, began := NewQueue(Config{Min: 10, Start: 10, Max: 10}), time.Now()
		turns := make([]time.Duration, 5)
		var callers sync.WaitGroup
		for i, patience := range []time.Duration{time.Hour, time.Hour, time.Millisecond, time.Hour, time.Hour} {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if turns[i] = -1; q.Wait(ctx) == nil {
					turns[i] = time.Since(began).Round(100 * time.Millisecond)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		const step = 100 * time.Millisecond
		if want := []time.Duration{0, step, -1, 2 * step, 3 * step}; !slices.Equal(turns, want) {
			t.Errorf("the turns came after %v, want %v", turns, want)
		}
	})
}
