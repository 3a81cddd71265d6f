package etcd

import (
	"context"
	"maps"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// probeInterval is the minimum interval at which a watch compares its state with etcd. The client
// silently reconnects watches forever, even to an etcd that has lost its data and restarted its
// revisions at one. Such a watch would get no events until the revisions have caught up.
const probeInterval = 5 * time.Second

// Watch implements [kvstore.Store].
func (s *Store) Watch(ctx context.Context, prefix string, retry time.Duration) <-chan kvstore.Snapshot {
	return kvstore.RunWatch(ctx, retry, func(ctx context.Context, send func([]kvstore.Pair)) error {
		return s.follow(ctx, prefix, min(retry, probeInterval), send)
	})
}

// follow lists the pairs and then applies events, until an error occurs. It returns nil if it only
// has to be called again, for example after a compaction of revisions that it had not seen.
func (s *Store) follow(ctx context.Context, prefix string, probe time.Duration, send func([]kvstore.Pair)) error {
	pairs, revision, err := s.list(ctx, prefix)
	if err != nil {
		return err
	}
	send(sorted(pairs))

	opened, stop := s.openWatch(ctx, kvstore.PathPrefix(prefix), clientv3.WithPrefix(), clientv3.WithRev(revision+1))
	defer stop()
	var changes clientv3.WatchChan // nil until the watch is open
	probes := time.NewTicker(probe)
	defer probes.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-probes.C:
			there, now, err := s.list(ctx, prefix)
			if err != nil {
				return err
			}
			if now < revision || !maps.Equal(there, pairs) {
				return nil // if etcd was merely faster than the watch, the restart is harmless
			}
		case changes = <-opened:
		case change, open := <-changes:
			if !open || change.CompactRevision != 0 {
				// The next call starts with a new list, which limits the rate if the watch is closed
				// repeatedly.
				_ = backoff.Sleep(ctx, 100*time.Millisecond)
				return nil
			}
			if err := change.Err(); err != nil {
				return s.explain("watch "+prefix, err)
			}
			revision = max(revision, change.Header.Revision)
			apply(pairs, change.Events)
			if len(change.Events) > 0 {
				send(sorted(pairs))
			}
		}
	}
}

// openWatch opens a watch in a goroutine, because the client waits for etcd's confirmation without a
// timeout. stop ends the watch and the goroutine.
func (s *Store) openWatch(ctx context.Context, key string, opts ...clientv3.OpOption) (opened <-chan clientv3.WatchChan, stop func()) {
	// A member without a leader would otherwise silently send no events.
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	channel := make(chan clientv3.WatchChan, 1)
	var opening sync.WaitGroup
	opening.Go(func() { channel <- s.client.Watch(ctx, key, opts...) })
	return channel, func() {
		cancel()
		opening.Wait()
	}
}

func apply(pairs map[string]string, events []*clientv3.Event) {
	for _, e := range events {
		if e.Type == clientv3.EventTypeDelete {
			delete(pairs, string(e.Kv.Key))
		} else {
			pairs[string(e.Kv.Key)] = string(e.Kv.Value)
		}
	}
}
