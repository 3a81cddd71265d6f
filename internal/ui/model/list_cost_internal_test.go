package model

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

func TestList_isReadRarelyOnlyAfterTwoSlowReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(ctx context.Context) error { return backoff.Sleep(ctx, 5*time.Second) }
		l := &list{read: slow, costFactor: 10, noEvents: true, took: time.Millisecond}
		for _, want := range []time.Duration{minListInterval, 50 * time.Second} {
			if err := l.update(t.Context()); err != nil || time.Until(l.next()) != want {
				t.Errorf("the next read is in %s, want %s; %v", time.Until(l.next()), want, err)
			}
		}
	})
}
