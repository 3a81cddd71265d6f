package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/skep/skep/internal/standalone/kvstore"
)

// queuePrefix is the name prefix of sequential nodes in the queue for a lock. ZooKeeper appends a
// ten-digit counter.
const queuePrefix = "lock-"

// lock is the first node in the queue below a key.
type lock struct {
	store     *Store
	key       string
	node      string // path of this client's node
	session   *session
	owner     int64 // ID of the session that created the node
	renewer   *kvstore.Renewer
	closeOnce sync.Once
}

// Lock implements [kvstore.Store].
func (s *Store) Lock(ctx context.Context, p kvstore.Pair, ttl time.Duration) (kvstore.Lock, error) {
	l, err := s.lock(ctx, p, ttl)
	if err != nil {
		return nil, s.explain("lock "+p.Key, err)
	}
	return l, nil
}

func (s *Store) lock(ctx context.Context, p kvstore.Pair, ttl time.Duration) (*lock, error) {
	session, err := startSession(s.servers, max(ttl, minSessionTimeout), smallResponse, nil)
	if err != nil {
		return nil, err
	}
	l := &lock{store: s, key: p.Key, session: session}
	sent, err := l.enqueue(ctx, p)
	if err == nil {
		l.renewer = kvstore.NewRenewer(l.ttl(), sent, l.renew)
		if !s.register(l) {
			l.renewer.Stop()
			err = zk.ErrClosing
		}
	}
	if err != nil {
		// The node in the queue is deleted with the session.
		session.close()
		return nil, err
	}
	return l, nil
}

// enqueue creates a node in the queue and blocks until it is the first. It returns when the last
// request was sent whose response proves this.
func (l *lock) enqueue(ctx context.Context, p kvstore.Pair) (sent time.Time, err error) {
	at := node(p.Key)
	mine, err := call(ctx, l.session, l.store.timeout, func(ctx context.Context, c *zk.Conn) (string, error) {
		if err := makeNodes(ctx, c, at); err != nil {
			return "", err
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		return c.Create(path.Join(at, queuePrefix), []byte(p.Value), zk.FlagEphemeral|zk.FlagSequence, zk.WorldACL(zk.PermAll))
	})
	if err != nil {
		return time.Time{}, err
	}
	l.node, l.owner = mine, l.session.conn.SessionID()
	for {
		sent = time.Now()
		before, err := call(ctx, l.session, l.store.timeout, func(ctx context.Context, c *zk.Conn) (<-chan zk.Event, error) {
			return l.watchPredecessor(ctx, c)
		})
		if err != nil || before == nil {
			return sent, err
		}
		if err := l.await(ctx, before); err != nil {
			return sent, err
		}
	}
}

// watchPredecessor returns a channel that receives an event when the previous node in the queue is
// deleted, or nil if this client's node is first. Since each client watches only its predecessor, a
// released lock wakes one client and not all.
func (l *lock) watchPredecessor(ctx context.Context, c *zk.Conn) (<-chan zk.Event, error) {
	for ctx.Err() == nil {
		// Without Sync, a server that lags behind could return an old queue.
		if _, err := c.Sync(node(l.key)); err != nil {
			return nil, err
		}
		names, _, err := c.Children(node(l.key))
		if err != nil {
			return nil, err
		}
		queue := sortQueue(names)
		i := slices.Index(queue, path.Base(l.node))
		if i < 0 {
			return nil, errors.New("the session has expired, so this client is no longer in the queue")
		}
		if i == 0 {
			return nil, nil
		}
		there, _, gone, err := c.ExistsW(path.Join(node(l.key), queue[i-1]))
		if err != nil {
			return nil, err
		}
		if there {
			return gone, nil
		}
	}
	return nil, ctx.Err()
}

// await returns nil when the predecessor is gone. Meanwhile it verifies that this client's node
// still exists.
func (l *lock) await(ctx context.Context, deleted <-chan zk.Event) error {
	look := time.NewTicker(max(time.Second, l.session.negotiated()/3))
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case event := <-deleted:
			return event.Err
		case <-look.C:
			if err := l.renewWithin(ctx, l.store.timeout); err != nil {
				return err
			}
		}
	}
}

// ttl is how long the lock is valid after a renewal. It is shorter than the session timeout: the
// leader of the ensemble expires sessions, and may receive a ping up to one tick later than the
// server that responded to it.
func (l *lock) ttl() time.Duration { return l.session.negotiated() * 4 / 5 }

// renew pings the leader of the ensemble and checks this client's node.
func (l *lock) renew(ctx context.Context) error { return l.renewWithin(ctx, l.store.timeout) }

func (l *lock) renewWithin(ctx context.Context, timeout time.Duration) error {
	_, err := call(ctx, l.session, timeout, func(ctx context.Context, c *zk.Conn) (none, error) {
		if _, err := c.Sync(l.node); err != nil {
			return none{}, err
		}
		there, stat, err := c.Exists(l.node)
		if err == nil && (!there || stat.EphemeralOwner != l.owner) {
			err = fmt.Errorf("this client is no longer in the queue: %w", kvstore.ErrLost)
		}
		return none{}, err
	})
	if errors.Is(err, zk.ErrSessionExpired) {
		return kvstore.ErrLost
	}
	return err
}

func (s *Store) register(l *lock) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.locks[l] = struct{}{}
	return true
}

// Lost implements [kvstore.Lock].
func (l *lock) Lost() <-chan struct{} { return l.renewer.Lost() }

// Release implements [kvstore.Lock].
func (l *lock) Release(ctx context.Context) error {
	l.store.mu.Lock()
	_, held := l.store.locks[l]
	delete(l.store.locks, l)
	l.store.mu.Unlock()
	if !held {
		l.end() // may have been called by Close; this waits until it is done
		return nil
	}
	l.renewer.Stop()
	_, err := call(ctx, l.session, l.store.timeout, func(_ context.Context, c *zk.Conn) (none, error) {
		err := c.Delete(l.node, -1)
		if errors.Is(err, zk.ErrNoNode) {
			err = nil
		}
		return none{}, err
	})
	l.end()
	if err != nil {
		return l.store.explain("release "+l.key, err)
	}
	return nil
}

func (l *lock) end() {
	l.closeOnce.Do(func() {
		l.renewer.Stop()
		l.session.close()
	})
}

// sortQueue returns the queue nodes among the names of children, in order.
func sortQueue(names []string) []string {
	queue := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !strings.HasPrefix(n, queuePrefix) })
	slices.Sort(queue)
	return queue
}
