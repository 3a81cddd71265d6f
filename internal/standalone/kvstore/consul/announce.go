package consul

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/consul/api"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// announcement is the state of a key that this store has announced.
type announcement struct {
	// sem serializes requests for the key and guards the fields below. It is a channel, because
	// waiting for it must end with a context.
	sem     chan struct{}
	session session
	// requestedTTL is the TTL with which the session was created.
	requestedTTL time.Duration
}

// Announce sets a key with a TTL. Repeating it renews the session and verifies the key. Nothing is
// written if the key is correct, so that no watch is triggered.
func (s *Store) Announce(ctx context.Context, p kvstore.Pair, ttl time.Duration) error {
	if ttl <= 0 { // Consul would create a session without expiry
		return fmt.Errorf("consul: %s cannot be announced for %s: the TTL must be positive", p.Key, ttl)
	}
	a, leave, err := s.lockAnnouncement(ctx, p.Key)
	if err != nil {
		return err
	}
	defer leave()

	if a.session.id != "" && a.requestedTTL == ttl {
		alive, err := s.renew(ctx, a.session.id)
		if err != nil {
			return err
		}
		if !alive {
			a.session = session{}
		}
	}
	entry, err := s.read(ctx, p.Key)
	switch {
	case err != nil:
		return err
	case a.session.id != "" && a.requestedTTL == ttl && heldBy(entry, a.session.id) && string(entry.Value) == p.Value:
		return nil
	}
	// oldSession is a previous session that is no longer needed.
	oldSession := ""
	if a.session.id == "" || a.requestedTTL != ttl {
		made, err := s.sessionFor(ctx, entry, p.Key, ttl)
		if err != nil {
			return err
		}
		oldSession, a.session, a.requestedTTL = a.session.id, made, ttl
	}
	if err := s.acquireKey(ctx, a, p, ttl); err != nil {
		return err
	}
	if oldSession != a.session.id {
		s.discard(ctx, oldSession)
	}
	return nil
}

// Withdraw deletes an announced key and its session.
func (s *Store) Withdraw(ctx context.Context, key string) error {
	s.mu.Lock()
	known := s.announced[key] != nil
	s.mu.Unlock()
	if !known {
		return nil
	}
	a, leave, err := s.lockAnnouncement(ctx, key)
	if err != nil {
		return err
	}
	defer leave()
	if a.session.id == "" {
		return nil
	}
	if err := s.destroy(ctx, a.session.id); err != nil {
		return s.explain(ctx, "withdraw "+key, err)
	}
	a.session = session{}
	return nil
}

// lockAnnouncement waits for exclusive access to an announcement.
func (s *Store) lockAnnouncement(ctx context.Context, key string) (*announcement, func(), error) {
	s.mu.Lock()
	a := s.announced[key]
	if a == nil {
		a = &announcement{sem: make(chan struct{}, 1)}
		s.announced[key] = a
	}
	s.mu.Unlock()
	select {
	case a.sem <- struct{}{}:
		return a, func() { <-a.sem }, nil
	case <-ctx.Done():
		return nil, nil, s.explain(ctx, "wait for another announcement of "+key, context.Cause(ctx))
	}
}

// sessionFor returns the session that holds the key from an earlier run of skep, so that the key
// does not disappear during a restart, or creates a new one.
func (s *Store) sessionFor(ctx context.Context, entry *api.KVPair, key string, ttl time.Duration) (session, error) {
	if entry == nil || !validID(entry.Session) {
		return s.create(ctx, key, ttl)
	}
	call, done := s.call(ctx, s.timeout)
	info, _, err := s.client.Session().Info(entry.Session, new(api.QueryOptions).WithContext(call))
	done()
	if err != nil || info == nil || info.Name != sessionName(key) || info.Behavior != api.SessionBehaviorDelete {
		// The ACL token may lack session:read; a new session always works.
		return s.create(ctx, key, ttl)
	}
	want := s.sessionTTL(ttl)
	if lives, err := time.ParseDuration(info.TTL); err != nil || lives != want {
		return s.create(ctx, key, ttl)
	}
	adopted := session{id: entry.Session, ttl: want, sent: time.Now()}
	switch alive, err := s.renew(ctx, adopted.id); {
	case err != nil:
		return session{}, err
	case !alive:
		return s.create(ctx, key, ttl)
	}
	return adopted, nil
}

// acquireKey sets the pair with a's session. Another session must release the key first: the key is
// an engine's address, and the engine that announces it is authoritative. Release and acquire both
// keep the key, so that watches never see it missing.
func (s *Store) acquireKey(ctx context.Context, a *announcement, p kvstore.Pair, ttl time.Duration) error {
	deadline := time.Now().Add(s.timeout)
	pauses := backoff.Backoff{Min: 2 * lockDelay, Max: time.Second}
	for {
		ok, gone, err := s.acquire(ctx, &api.KVPair{Key: p.Key, Value: []byte(p.Value), Session: a.session.id})
		switch {
		case ok || err != nil:
			return err
		case gone:
			if a.session, err = s.create(ctx, p.Key, ttl); err != nil {
				return err
			}
		default:
			if err := s.releaseOther(ctx, a.session.id, p); err != nil {
				return err
			}
		}
		pause := pauses.Next()
		if time.Now().Add(pause).After(deadline) {
			return &failure{
				fmt.Sprintf("consul at %s does not grant %s: the lock delay of its last holder is active, or another client announces the same key; the next announcement retries", s.endpoint, p.Key),
				[]error{errdefs.ErrUnavailable},
			}
		}
		if err := backoff.Sleep(ctx, pause); err != nil {
			return s.explain(ctx, "announce "+p.Key, err)
		}
	}
}

// releaseOther releases the key if another session holds it.
func (s *Store) releaseOther(ctx context.Context, own string, p kvstore.Pair) error {
	entry, err := s.read(ctx, p.Key)
	if err != nil || entry == nil || entry.Session == "" || entry.Session == own {
		return err
	}
	call, done := s.call(ctx, s.timeout)
	_, _, err = s.client.KV().Release(&api.KVPair{Key: p.Key, Value: []byte(p.Value), Session: entry.Session}, new(api.WriteOptions).WithContext(call))
	done()
	if err != nil {
		return s.explain(ctx, "take over the key "+p.Key, err)
	}
	call, done = s.call(ctx, s.timeout)
	info, _, err := s.client.Session().Info(entry.Session, new(api.QueryOptions).WithContext(call))
	done()
	if err == nil && info != nil && info.Name == sessionName(p.Key) {
		s.discard(ctx, info.ID)
	}
	return nil
}

// read returns a key's entry, or nil if it does not exist.
func (s *Store) read(ctx context.Context, key string) (*api.KVPair, error) {
	call, done := s.call(ctx, s.timeout)
	defer done()
	entry, _, err := s.client.KV().Get(key, new(api.QueryOptions).WithContext(call))
	return entry, s.explainAny(ctx, "read the key "+key, err)
}

func heldBy(entry *api.KVPair, session string) bool {
	return entry != nil && entry.Session == session
}
