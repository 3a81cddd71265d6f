package zk

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// announcer maintains announced keys in ZooKeeper across expired sessions.
type announcer struct {
	servers        []string
	sessionTimeout time.Duration // as requested
	timeout        time.Duration // of one call
	sem            chan struct{} // semaphore: held while nodes are changed
	reconnected    wake.Signal   // a new session may have started

	cancel  context.CancelFunc
	running sync.WaitGroup

	keys map[string]string // announced keys and values; guarded by sem

	mu      sync.Mutex // guards the fields below
	session *session
	closed  bool
}

// minSessionTimeout is the minimum that is requested: with less, pings are so frequent that a busy
// machine misses some.
const minSessionTimeout = time.Second

// Announce implements [kvstore.Store].
func (s *Store) Announce(ctx context.Context, p kvstore.Pair, ttl time.Duration) error {
	a, err := s.getAnnouncer(ttl)
	if err != nil {
		return s.explain("announce "+p.Key, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if err := a.announce(ctx, p); err != nil {
		return s.explain("announce "+p.Key, err)
	}
	return nil
}

// Withdraw implements [kvstore.Store].
func (s *Store) Withdraw(ctx context.Context, key string) error {
	s.mu.Lock()
	a := s.announcer
	s.mu.Unlock()
	if a == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if err := a.withdraw(ctx, key); err != nil {
		return s.explain("withdraw "+key, err)
	}
	return nil
}

// getAnnouncer returns the announcer. All announcements share its session, whose timeout is the ttl
// of the first one.
func (s *Store) getAnnouncer(ttl time.Duration) (*announcer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, zk.ErrClosing
	}
	if s.announcer != nil {
		return s.announcer, nil
	}
	a := &announcer{
		servers:        s.servers,
		sessionTimeout: max(ttl, minSessionTimeout),
		timeout:        s.timeout,
		sem:            make(chan struct{}, 1),
		reconnected:    wake.New(),
		keys:           make(map[string]string),
	}
	var err error
	if a.session, err = startSession(a.servers, a.sessionTimeout, smallResponse, a.event); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.running.Go(func() { a.restore(ctx) })
	s.announcer = a
	return a, nil
}

func (a *announcer) close() {
	a.cancel()
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.session.close()
	a.running.Wait()
}

func (a *announcer) event(e zk.Event) {
	if e.State != zk.StateHasSession {
		return
	}
	a.reconnected.Notify()
}

func (a *announcer) announce(ctx context.Context, p kvstore.Pair) error {
	select {
	case a.sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-a.sem }()
	a.keys[p.Key] = p.Value
	if err := a.replaceSession(); err != nil {
		return err
	}
	return a.put(ctx, p.Key, p.Value)
}

// replaceSession starts a new session in place of one that cannot recover.
func (a *announcer) replaceSession() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return zk.ErrClosing
	}
	if !a.session.disconnectedFor(max(a.sessionTimeout, a.session.negotiated())) {
		return nil
	}
	another, err := startSession(a.servers, a.sessionTimeout, smallResponse, a.event)
	if err != nil {
		return err
	}
	a.running.Go(a.session.close) // the server is unreachable, so closing the session takes a second
	a.session = another
	return nil
}

func (a *announcer) current() *session {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.session
}

func (a *announcer) withdraw(ctx context.Context, key string) error {
	select {
	case a.sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-a.sem }()
	delete(a.keys, key)
	_, err := call(ctx, a.current(), a.timeout, func(_ context.Context, c *zk.Conn) (none, error) {
		_, stat, err := c.Exists(node(key))
		if err == nil && stat.EphemeralOwner == c.SessionID() {
			err = c.Delete(node(key), stat.Version)
		}
		if errors.Is(err, zk.ErrNoNode) {
			err = nil
		}
		return none{}, err
	})
	return err
}

// restore announces all keys again whenever a new session has started. If the session was merely
// resumed, it only reads each key.
func (a *announcer) restore(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.reconnected:
		}
		for ctx.Err() == nil && a.putAll(ctx) != nil {
			_ = backoff.Sleep(ctx, time.Second)
		}
	}
}

func (a *announcer) putAll(ctx context.Context) error {
	select {
	case a.sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-a.sem }()
	for key, value := range a.keys {
		if err := a.put(ctx, key, value); err != nil {
			return err
		}
	}
	return nil
}

type none struct{}

// put ensures that the key exists with this value and belongs to the current session.
func (a *announcer) put(ctx context.Context, key, value string) error {
	_, err := call(ctx, a.current(), a.timeout, func(ctx context.Context, c *zk.Conn) (none, error) {
		at := node(key)
		for ctx.Err() == nil {
			data, stat, err := c.Get(at)
			switch {
			case errors.Is(err, zk.ErrNoNode):
				if err := makeParents(ctx, c, at); err != nil {
					return none{}, err
				}
				if ctx.Err() != nil {
					return none{}, ctx.Err()
				}
				_, err = c.Create(at, []byte(value), zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
			case err != nil:
				return none{}, err
			case stat.EphemeralOwner == c.SessionID() && string(data) == value:
				return none{}, nil
			case ctx.Err() != nil:
				return none{}, ctx.Err()
			default:
				// The key most likely belongs to an earlier session that has not expired yet. Delete
				// and create in one transaction, so that it is never missing.
				_, err = c.Multi(
					&zk.DeleteRequest{Path: at, Version: stat.Version},
					&zk.CreateRequest{Path: at, Data: []byte(value), Flags: zk.FlagEphemeral, Acl: zk.WorldACL(zk.PermAll)})
			}
			if !changedMeanwhile(err) {
				return none{}, err
			}
		}
		return none{}, ctx.Err()
	})
	return err
}

func changedMeanwhile(err error) bool {
	return errors.Is(err, zk.ErrNoNode) || errors.Is(err, zk.ErrNodeExists) || errors.Is(err, zk.ErrBadVersion)
}
