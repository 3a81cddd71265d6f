package zk

import (
	"context"
	"errors"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/skep/skep/internal/standalone/kvstore"
)

// probeInterval is the minimum interval at which a watch checks the connection.
const probeInterval = 5 * time.Second

// Watch implements [kvstore.Store]. It starts a new session after each failure, so that no unused
// watches remain in the library.
func (s *Store) Watch(ctx context.Context, prefix string, retry time.Duration) <-chan kvstore.Snapshot {
	return kvstore.RunWatch(ctx, retry, func(ctx context.Context, send func([]kvstore.Pair)) error {
		if err := s.follow(ctx, prefix, min(retry, probeInterval), send); err != nil {
			return s.explain("watch "+prefix, err)
		}
		return nil
	})
}

// state is the pairs below a prefix, with a channel that signals the next change.
type state struct {
	pairs   []kvstore.Pair
	changed <-chan zk.Event
}

// follow sends the pairs after each change until a call fails.
func (s *Store) follow(ctx context.Context, prefix string, probe time.Duration, send func([]kvstore.Pair)) error {
	session, err := startSession(s.servers, readTimeout, maxResponse, nil)
	if err != nil {
		return err
	}
	defer session.close()
	probes := time.NewTicker(probe)
	defer probes.Stop()
	for {
		now, err := call(ctx, session, s.timeout, func(ctx context.Context, c *zk.Conn) (state, error) {
			return readAndWatch(ctx, c, prefix)
		})
		if err != nil {
			return err
		}
		send(now.pairs)
		for changed := false; !changed; {
			select {
			case <-ctx.Done():
				return nil
			case event := <-now.changed:
				if event.Err != nil {
					return event.Err
				}
				changed = true
			case <-probes.C:
				if _, err := call(ctx, session, s.timeout, func(_ context.Context, c *zk.Conn) (bool, error) {
					there, _, err := c.Exists(node(prefix))
					return there, err
				}); err != nil {
					return err
				}
			}
		}
	}
}

// readAndWatch reads the pairs below prefix and sets a watch for the next change. Values are not
// watched: Announce replaces the whole node.
func readAndWatch(ctx context.Context, c *zk.Conn, prefix string) (state, error) {
	for ctx.Err() == nil {
		names, _, changed, err := c.ChildrenW(node(prefix))
		switch {
		case errors.Is(err, zk.ErrNoNode):
			there, _, created, err := c.ExistsW(node(prefix))
			if err != nil {
				return state{}, err
			}
			if !there {
				return state{changed: created}, nil
			}
			// The node was created in between. The unused watch remains until it fires.
		case err != nil:
			return state{}, err
		default:
			pairs, err := read(ctx, c, prefix, names)
			return state{pairs, changed}, err
		}
	}
	return state{}, ctx.Err()
}
