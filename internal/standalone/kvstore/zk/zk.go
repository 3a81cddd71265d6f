// Package zk implements the key-value store for ZooKeeper 3.4 or newer. Announced keys are ephemeral
// nodes: they live as long as the session that created them, and are created again after a session
// has expired. A lock is a queue of ephemeral nodes below its key; the first node holds it.
//
// Sessions are cheap, so each watch and each lock has its own; announcements share one. ZooKeeper
// limits session timeouts (by default to between 4 and 40 s), so keys and locks expire after the
// value within these limits that is nearest to their TTL.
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
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/internal/standalone/kvstore"
)

const (
	// defaultTimeout bounds a call.
	defaultTimeout = 4 * time.Second

	// readTimeout is the session timeout of sessions that only read.
	readTimeout = 10 * time.Second

	// maxResponse is the maximum size of a response in bytes: the names of all children of a node.
	maxResponse = 32 << 20

	// readers is the number of nodes that List reads concurrently.
	readers = 16
)

// Options configures a store. The zero value is usable.
type Options struct {
	Timeout time.Duration // of one call; 0 means 4 s
}

// Store is a connection to a ZooKeeper ensemble.
type Store struct {
	servers []string
	name    string // used in errors
	timeout time.Duration

	mu            sync.Mutex // guards the fields below
	sharedSession *session   // nil before the first List or Get
	announcer     *announcer // nil before the first Announce
	locks         map[*lock]struct{}
	closed        bool
	closing       sync.WaitGroup // sessions being replaced; none is added after closed is set
}

var _ kvstore.Store = (*Store)(nil)

// New returns the store at the servers, each host:port. It connects at the first use.
func New(servers []string, o Options) (*Store, error) {
	if len(servers) == 0 {
		return nil, errors.New("zk: at least one server is required, as in zk://host:2181")
	}
	if o.Timeout <= 0 {
		o.Timeout = defaultTimeout
	}
	return &Store{
		servers: servers,
		name:    "zookeeper at " + strings.Join(servers, ","),
		timeout: o.Timeout,
		locks:   make(map[*lock]struct{}),
	}, nil
}

// Close implements [kvstore.Store]. It ends all sessions, which deletes announced keys and releases
// locks.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	reading, announcer, locks := s.sharedSession, s.announcer, s.locks
	s.sharedSession, s.announcer, s.locks = nil, nil, nil
	s.mu.Unlock()

	// Concurrently, since each waits for a server that may not respond.
	for l := range locks {
		s.closing.Go(l.end)
	}
	if announcer != nil {
		s.closing.Go(announcer.close)
	}
	if reading != nil {
		s.closing.Go(reading.close)
	}
	s.closing.Wait()
	return nil
}

// getReadSession returns the session that List and Get share.
func (s *Store) getReadSession() (*session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, zk.ErrClosing
	}
	if s.sharedSession != nil && s.sharedSession.disconnectedFor(s.timeout) {
		s.closing.Go(s.sharedSession.close)
		s.sharedSession = nil
	}
	if s.sharedSession == nil {
		reading, err := startSession(s.servers, readTimeout, maxResponse, nil)
		if err != nil {
			return nil, err
		}
		s.sharedSession = reading
	}
	return s.sharedSession, nil
}

// List implements [kvstore.Store]. It returns the direct children of prefix that have data.
func (s *Store) List(ctx context.Context, prefix string) ([]kvstore.Pair, error) {
	reading, err := s.getReadSession()
	if err != nil {
		return nil, s.explain("list "+prefix, err)
	}
	pairs, err := call(ctx, reading, s.timeout, func(ctx context.Context, c *zk.Conn) ([]kvstore.Pair, error) {
		names, _, err := c.Children(node(prefix))
		if errors.Is(err, zk.ErrNoNode) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return read(ctx, c, prefix, names)
	})
	if err != nil {
		return nil, s.explain("list "+prefix, err)
	}
	return pairs, nil
}

// read reads the named nodes below prefix. It skips nodes that were deleted meanwhile, and nodes
// without data.
func read(ctx context.Context, c *zk.Conn, prefix string, names []string) ([]kvstore.Pair, error) {
	slices.Sort(names)
	found := make([]*kvstore.Pair, len(names))
	var group errgroup.Group
	group.SetLimit(readers)
	for i, name := range names {
		group.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			data, stat, err := c.Get(path.Join(node(prefix), name))
			switch {
			case errors.Is(err, zk.ErrNoNode):
			case err != nil:
				return err
			case len(data) > 0 || stat.EphemeralOwner != 0:
				found[i] = &kvstore.Pair{Key: path.Join(key(prefix), name), Value: string(data)}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var pairs []kvstore.Pair
	for _, p := range found {
		if p != nil {
			pairs = append(pairs, *p)
		}
	}
	return pairs, nil
}

// Get implements [kvstore.Store].
func (s *Store) Get(ctx context.Context, key string) (string, bool, error) {
	reading, err := s.getReadSession()
	if err != nil {
		return "", false, s.explain("read "+key, err)
	}
	value, err := call(ctx, reading, s.timeout, func(ctx context.Context, c *zk.Conn) (*string, error) {
		return get(ctx, c, node(key))
	})
	if err != nil {
		return "", false, s.explain("read "+key, err)
	}
	if value == nil {
		return "", false, nil
	}
	return *value, true, nil
}

// get returns the value of a node or of the lock on it, or nil if there is none.
func get(ctx context.Context, c *zk.Conn, at string) (*string, error) {
	for ctx.Err() == nil {
		names, _, err := c.Children(at)
		if errors.Is(err, zk.ErrNoNode) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		where := at
		queue := sortQueue(names)
		if len(queue) > 0 {
			where = path.Join(at, queue[0])
		}
		data, stat, err := c.Get(where)
		switch {
		case errors.Is(err, zk.ErrNoNode):
			continue // deleted meanwhile: read the next node in the queue
		case err != nil:
			return nil, err
		case len(data) == 0 && stat.EphemeralOwner == 0:
			return nil, nil // a node without data
		}
		value := string(data)
		return &value, nil
	}
	return nil, ctx.Err()
}

// explain adds to an error which store failed and what to check.
func (s *Store) explain(doing string, err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, zk.ErrNoServer) || errors.Is(err, zk.ErrConnectionClosed) {
		return fmt.Errorf("%s does not answer (%s): %w", s.name, doing, err)
	}
	return fmt.Errorf("%s: %s: %w", s.name, doing, err)
}

// node returns the path of a key's node.
func node(key string) string { return path.Clean("/" + key) }

// key normalizes a prefix to the format of kvstore keys.
func key(prefix string) string { return strings.TrimPrefix(node(prefix), "/") }

// makeParents creates the missing parent nodes of a path. They are not ephemeral.
func makeParents(ctx context.Context, c *zk.Conn, at string) error {
	return makeNodes(ctx, c, path.Dir(at))
}

func makeNodes(ctx context.Context, c *zk.Conn, at string) error {
	if at == "/" {
		return nil
	}
	there, _, err := c.Exists(at)
	if err != nil || there {
		return err
	}
	if err := makeNodes(ctx, c, path.Dir(at)); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	_, err = c.Create(at, nil, zk.FlagPersistent, zk.WorldACL(zk.PermAll))
	if errors.Is(err, zk.ErrNodeExists) {
		return nil
	}
	return err
}
