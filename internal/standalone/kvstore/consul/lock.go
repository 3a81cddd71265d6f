package consul

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// Lock blocks until this store holds key. The key has the flag by which Consul's own lock command
// and library recognize locks, so that they can compete for it.
func (s *Store) Lock(ctx context.Context, p kvstore.Pair, ttl time.Duration) (kvstore.Lock, error) {
	if ttl <= 0 { // Consul would create a session without expiry
		return nil, fmt.Errorf("consul: %s cannot be locked for %s: the TTL must be positive", p.Key, ttl)
	}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, errClosed
	}
	s.running.Add(1)
	s.mu.Unlock()
	defer s.running.Done()
	ctx, done := s.withStoreContext(ctx)
	defer done()
	var mine session
	// If anything below fails, the session must be destroyed and must not hold the key.
	taken := false
	defer func() {
		if !taken {
			s.discard(ctx, mine.id)
		}
	}()
	poll := s.poller(lockWait, true)
	pause := backoff.Backoff{Min: 2 * lockDelay, Max: time.Second}
	for {
		entry, err := poll.key(ctx, p.Key)
		if err != nil {
			return nil, err
		}
		if entry != nil && entry.Session != "" {
			pause.Reset()
			continue
		}
		if mine, err = s.ensureFresh(ctx, mine, p.Key, ttl); err != nil {
			return nil, err
		}
		ok, gone, err := s.acquire(ctx, &api.KVPair{Key: p.Key, Value: []byte(p.Value), Flags: api.LockFlagValue, Session: mine.id})
		switch {
		case err != nil:
			return nil, err
		case ok && time.Since(mine.sent) < mine.safeTTL():
			held, err := s.startLock(p.Key, mine)
			if err != nil {
				return nil, err
			}
			taken = true
			return held, nil
		case ok:
			// The response was so late that another client may have the key by now.
			s.discard(ctx, mine.id)
			mine = session{}
		case gone:
			mine = session{}
		}
		// Another client holds the key, or the lock delay of the last holder is active: Consul
		// reports neither which, nor when it ends.
		poll.restart()
		if err := pause.Wait(ctx); err != nil {
			return nil, s.explain(ctx, "lock "+p.Key, err)
		}
	}
}

// ensureFresh returns a session with most of its TTL left, creating a new one if needed.
func (s *Store) ensureFresh(ctx context.Context, has session, key string, ttl time.Duration) (session, error) {
	if has.id != "" {
		sent := time.Now()
		if sent.Sub(has.sent) < has.ttl/3 {
			return has, nil
		}
		switch alive, err := s.renew(ctx, has.id); {
		case err != nil:
			return has, err
		case alive:
			has.sent = sent
			return has, nil
		}
	}
	return s.create(ctx, key, ttl)
}

// safeTTL is how long a holder may rely on the session: 10 % less than its TTL, to allow for
// scheduling delays.
func (m session) safeTTL() time.Duration { return m.ttl - m.ttl/10 }

// lock is a held key. A Renewer renews the session, and a goroutine checks that the session still
// holds the key; Release and Close end both.
type lock struct {
	store   *Store
	key     string
	session session
	keeper  *kvstore.Renewer
	// cancel ends the goroutine that checks the key, and checking waits for it.
	cancel   context.CancelFunc
	checking sync.WaitGroup
}

var _ kvstore.Lock = (*lock)(nil)

// startLock starts the goroutines of a lock.
func (s *Store) startLock(key string, mine session) (*lock, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errClosed
	}
	ctx, cancel := context.WithCancel(s.ctx)
	l := &lock{store: s, key: key, session: mine, cancel: cancel}
	l.keeper = kvstore.NewRenewer(mine.safeTTL(), mine.sent, l.renew)
	l.checking.Go(func() { l.checkKey(ctx) })
	s.locks[l] = struct{}{}
	return l, nil
}

// Lost implements kvstore.Lock.
func (l *lock) Lost() <-chan struct{} { return l.keeper.Lost() }

// Release closes Lost, ends the renewals, and then releases the key. If the lock was lost, its
// session is not destroyed earlier, so that the holder has the rest of the TTL to stop.
func (l *lock) Release(ctx context.Context) error {
	l.keeper.Stop()
	l.cancel()
	l.checking.Wait()
	s := l.store
	s.mu.Lock()
	_, held := s.locks[l]
	s.mu.Unlock()
	if !held {
		return nil
	}
	if err := s.destroy(ctx, l.session.id); err != nil {
		return fmt.Errorf("release the lock %s, which expires within %s: %w", l.key, 2*l.session.ttl, err)
	}
	s.mu.Lock()
	delete(s.locks, l)
	s.mu.Unlock()
	return nil
}

func (l *lock) renew(ctx context.Context) error {
	alive, err := l.store.renew(ctx, l.session.id)
	if err == nil && !alive {
		return kvstore.ErrLost
	}
	return err
}

// checkKey detects that the key was deleted or given to another session, which renewals do not
// report.
func (l *lock) checkKey(ctx context.Context) {
	for poll := l.store.poller(lockWait, true); ; {
		entry, err := poll.key(ctx, l.key)
		switch {
		case err != nil:
			// The Renewer decides when this has lasted too long.
			if backoff.Sleep(ctx, min(l.session.ttl/10, time.Second)) != nil {
				return
			}
		case !heldBy(entry, l.session.id):
			l.keeper.Stop()
			return
		}
	}
}
