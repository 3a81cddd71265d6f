package consul

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/standalone/kvstore"
)

// Watch implements kvstore.Store.
func (s *Store) Watch(ctx context.Context, prefix string, retry time.Duration) <-chan kvstore.Snapshot {
	return kvstore.RunWatch(ctx, retry, func(ctx context.Context, send func([]kvstore.Pair)) error {
		return s.follow(ctx, kvstore.PathPrefix(prefix), send)
	})
}

// follow sends the pairs after each change until a request fails.
func (s *Store) follow(ctx context.Context, dir string, send func([]kvstore.Pair)) error {
	var last []kvstore.Pair
	poll := s.poller(watchWait, false)
	for first := true; ; first = false {
		entries, err := poll.below(ctx, dir)
		if err != nil {
			return err
		}
		// A response does not imply a change: the wait time is over, or a key was written with the
		// same value.
		if now := pairs(entries, dir); first || !slices.Equal(now, last) {
			send(slices.Clone(now))
			last = now
		}
	}
}
