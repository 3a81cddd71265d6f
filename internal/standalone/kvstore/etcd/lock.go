package etcd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// lock is a key that is attached to a renewed lease.
type lock struct {
	store   *Store
	key     string
	lease   clientv3.LeaseID
	created int64 // revision at which this client got the key
	renewer *kvstore.Renewer
}

// Lock implements [kvstore.Store].
func (s *Store) Lock(ctx context.Context, p kvstore.Pair, ttl time.Duration) (kvstore.Lock, error) {
	for {
		revision, held, err := s.isHeld(ctx, p.Key)
		if err != nil {
			return nil, err
		}
		if held {
			if err := s.awaitChange(ctx, p.Key, revision, ttl); err != nil {
				return nil, err
			}
			continue
		}
		l, err := s.tryLock(ctx, p, ttl)
		if err != nil {
			return nil, err
		}
		if l != nil {
			return l, nil
		}
	}
}

// isHeld reports whether a client holds the key, and the revision of this result.
func (s *Store) isHeld(ctx context.Context, key string) (revision int64, held bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	resp, err := s.client.Get(ctx, key, clientv3.WithKeysOnly())
	if err != nil {
		return 0, false, s.explain("lock "+key, err)
	}
	return resp.Header.Revision, len(resp.Kvs) > 0, nil
}

// awaitChange blocks until the key may be free: after an event from etcd, and also periodically, to
// detect an unreachable store.
func (s *Store) awaitChange(ctx context.Context, key string, revision int64, ttl time.Duration) error {
	opened, stop := s.openWatch(ctx, key, clientv3.WithRev(revision+1), clientv3.WithFilterPut())
	defer stop()
	var deleted clientv3.WatchChan // nil until the watch is open
	look := time.NewTimer(max(time.Second, ttl/2))
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-look.C:
			return nil
		case deleted = <-opened:
		case change, open := <-deleted:
			if !open || change.Err() != nil {
				_ = backoff.Sleep(ctx, 100*time.Millisecond)
			}
			return nil
		}
	}
}

// tryLock creates the key. It returns nil if another client was faster.
func (s *Store) tryLock(ctx context.Context, p kvstore.Pair, ttl time.Duration) (*lock, error) {
	calling, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	sent := time.Now()
	lease, granted, err := s.grant(calling, ttl)
	if err != nil {
		return nil, s.explain("lock "+p.Key, err)
	}
	resp, err := s.client.Txn(calling).
		If(clientv3.Compare(clientv3.CreateRevision(p.Key), "=", 0)).
		Then(clientv3.OpPut(p.Key, p.Value, clientv3.WithLease(lease))).
		Commit()
	if err != nil || !resp.Succeeded {
		// After an error the key may exist nevertheless; revoking the lease deletes it. If that
		// fails too, it expires.
		_ = s.revoke(context.WithoutCancel(ctx), lease)
		return nil, s.explainIf("lock "+p.Key, err)
	}
	l := &lock{store: s, key: p.Key, lease: lease, created: resp.Header.Revision}
	l.renewer = kvstore.NewRenewer(granted, sent, l.renew)
	if !s.register(l) {
		l.renewer.Stop()
		return nil, fmt.Errorf("%s: lock %s: the store is closed", s.name, p.Key)
	}
	return l, nil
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

// renew also checks the key: if an operator has deleted it, its lease would be renewed for nothing.
// A member that hangs costs only one timeout, since the next attempt uses another one.
func (l *lock) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.store.timeout)
	defer cancel()
	_, err := l.store.keepAlive(ctx, l.lease)
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return kvstore.ErrLost
	}
	if err != nil {
		return err
	}
	resp, err := l.store.client.Get(ctx, l.key, clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	if len(resp.Kvs) == 0 || resp.Kvs[0].CreateRevision != l.created {
		return kvstore.ErrLost
	}
	return nil
}

// Lost implements [kvstore.Lock].
func (l *lock) Lost() <-chan struct{} { return l.renewer.Lost() }

// Release implements [kvstore.Lock].
func (l *lock) Release(ctx context.Context) error {
	l.renewer.Stop()
	l.store.mu.Lock()
	delete(l.store.locks, l)
	l.store.mu.Unlock()
	if err := l.store.revoke(ctx, l.lease); err != nil {
		return l.store.explain("release "+l.key, err)
	}
	return nil
}
