package records

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Watch notifies changed at first, and then of each commit of some kinds for which MayAffect is true, until ctx is done.
func Watch(ctx context.Context, s *store.Store, changed wake.Signal, kinds ...store.Kind) {
	panics.Loop(ctx, "watch the records of volumes", func(ctx context.Context) { watch(ctx, s, changed, kinds) })
}

func watch(ctx context.Context, s *store.Store, changed wake.Signal, kinds []store.Kind) {
	for err := store.ErrLagged; errors.Is(err, store.ErrLagged); {
		_, watch := s.Watch(kinds...)
		changed.Notify()
		for err = nil; err == nil; {
			var commit *store.Commit
			commit, err = watch.Next(ctx)
			if err == nil && slices.ContainsFunc(commit.Events, MayAffect) {
				changed.Notify()
			}
		}
		watch.Close()
	}
}

// Await blocks until a change of the records makes hasEnded true. It returns only the error of ctx.
func Await(ctx context.Context, s *store.Store, hasEnded func(*store.View) bool) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := wake.New()
	watching.Go(func() { Watch(ctx, s, changed, store.KindResource) })
	for !hasEnded(s.View()) {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
