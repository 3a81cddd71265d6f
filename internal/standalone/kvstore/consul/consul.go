// Package consul stores skep's keys in Consul, over the HTTP API of an agent.
//
// A key lives as long as the session that holds it. Each announcement and each lock has its own
// session with the behaviour "delete", which deletes the key when the session ends. Consul may keep
// a session for up to twice its TTL, and does; sessions are therefore created with half of the key's
// TTL. They have no health checks: a check could end a session before its TTL, and another client
// could get a lock before its holder knows.
//
// The ACL token comes from the usual environment variables of Consul clients, CONSUL_HTTP_TOKEN or
// CONSUL_HTTP_TOKEN_FILE. CONSUL_HTTP_SSL, CONSUL_CACERT and others apply where Options has no
// setting.
//
// The package accesses only keys and sessions.
package consul

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/skep/skep/internal/standalone/kvstore"
)

// defaultTimeout bounds each non-blocking request.
const defaultTimeout = 5 * time.Second

// Options configures the connection to Consul.
type Options struct {
	// TLS is the configuration for an HTTPS agent. If nil, Consul's environment variables apply:
	// plain HTTP unless CONSUL_HTTP_SSL is set.
	TLS *tls.Config
	// Timeout bounds non-blocking requests; 0 means 5 s.
	Timeout time.Duration
	// MaxResponseSize is the maximum size of a response in bytes; 0 means 32 MiB.
	MaxResponseSize int
	// Logger logs once if Consul rejects the requested TTL as too short. Nil discards.
	Logger *slog.Logger
	// Dial connects to the agent; nil means over the network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Store is a connection to one Consul agent.
type Store struct {
	endpoint  string
	timeout   time.Duration
	logger    *slog.Logger
	client    *api.Client
	transport *http.Transport

	// ctx is cancelled by Close, and ends all goroutines and requests.
	ctx    context.Context
	cancel context.CancelFunc
	// running counts pending Lock calls; nothing is added once closed is set.
	running sync.WaitGroup

	// mu guards the fields below. It is never held during a request.
	mu     sync.Mutex
	closed bool
	// announced has every key that was announced here; usually one, for a machine that joins.
	announced map[string]*announcement
	locks     map[*lock]struct{}
	// minTTL is the shortest TTL that the server accepts; 0 until it has rejected one.
	minTTL time.Duration
	// ttlWarned is set once the longer TTL has been logged.
	ttlWarned bool
}

var _ kvstore.Store = (*Store)(nil)

// New returns a store for the agent at endpoint, host:port. It sends nothing: the first request
// fails if the agent is unreachable.
func New(endpoint string, o Options) (*Store, error) {
	cfg := api.DefaultConfig()
	cfg.Address = endpoint
	if o.TLS != nil {
		cfg.Scheme = "https"
	}
	transport, err := newTransport(cfg, o)
	if err != nil {
		return nil, fmt.Errorf("consul %s: %w", endpoint, err)
	}
	cfg.HttpClient = newHTTPClient(transport, cmp.Or(o.MaxResponseSize, defaultMaxResponse))
	client, err := api.NewClient(cfg)
	if err != nil {
		return nil, fmt.Errorf("consul %s: %w", endpoint, err)
	}
	s := &Store{
		endpoint:  endpoint,
		timeout:   cmp.Or(o.Timeout, defaultTimeout),
		logger:    cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		client:    client,
		transport: transport,
		announced: make(map[string]*announcement),
		locks:     make(map[*lock]struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// List returns the pairs below prefix, sorted by key.
func (s *Store) List(ctx context.Context, prefix string) ([]kvstore.Pair, error) {
	dir := kvstore.PathPrefix(prefix)
	call, done := s.call(ctx, s.timeout)
	defer done()
	entries, _, err := s.client.KV().List(dir, new(api.QueryOptions).WithContext(call))
	if err != nil {
		return nil, s.explain(ctx, "list the keys below "+dir, err)
	}
	if len(entries) == 0 {
		if err := s.checkReadable(ctx, dir); err != nil {
			return nil, err
		}
	}
	return pairs(entries, dir), nil
}

// checkReadable returns an error unless the token may read the keys below dir. An empty list needs
// this check: Consul omits forbidden keys from lists without an error, and only refuses requests for
// a single key. That key need not exist.
func (s *Store) checkReadable(ctx context.Context, dir string) error {
	call, done := s.call(ctx, s.timeout)
	defer done()
	_, _, err := s.client.KV().Get(dir+"access-check", new(api.QueryOptions).WithContext(call))
	return s.explainAny(ctx, "read the keys below "+dir, err)
}

// Get returns the value of a key. A lock key without a holder, as Consul's own lock command leaves
// behind, does not count.
func (s *Store) Get(ctx context.Context, key string) (string, bool, error) {
	call, done := s.call(ctx, s.timeout)
	defer done()
	entry, _, err := s.client.KV().Get(key, new(api.QueryOptions).WithContext(call))
	switch {
	case err != nil:
		return "", false, s.explain(ctx, "read the key "+key, err)
	case entry == nil, entry.Flags == api.LockFlagValue && entry.Session == "":
		return "", false, nil
	}
	return string(entry.Value), true, nil
}

// Close releases held locks after closing their Lost channels, and closes the connections. Announced
// keys expire after their TTL, as do locks if Consul is unreachable. A watch ends with its own
// context, and until then reports that the store is closed.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	held := slices.Collect(maps.Keys(s.locks))
	s.mu.Unlock()

	s.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	defer cancel()
	var releases sync.WaitGroup
	for _, l := range held {
		releases.Go(func() { _ = l.Release(ctx) })
	}
	releases.Wait()
	s.running.Wait()
	s.transport.CloseIdleConnections()
	return nil
}

// withStoreContext returns a context that is also cancelled by Close.
func (s *Store) withStoreContext(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.ctx, cancel)
	if s.ctx.Err() != nil {
		// AfterFunc cancels asynchronously, but no request may start after Close.
		cancel()
	}
	return ctx, func() { stop(); cancel() }
}

// call returns the context for a request: it ends with the caller's context, with Close, or after a
// timeout.
func (s *Store) call(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, done := s.withStoreContext(ctx)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, func() { cancel(); done() }
}

// pairs converts Consul's entries. Keys that end in a slash are skipped: Consul's user interface
// creates them as folders.
func pairs(entries api.KVPairs, dir string) []kvstore.Pair {
	all := make([]kvstore.Pair, 0, len(entries))
	for _, e := range entries {
		if e == nil || strings.HasSuffix(e.Key, "/") || !strings.HasPrefix(e.Key, dir) {
			continue
		}
		all = append(all, kvstore.Pair{Key: e.Key, Value: string(e.Value)})
	}
	slices.SortFunc(all, func(a, b kvstore.Pair) int { return cmp.Compare(a.Key, b.Key) })
	return all
}
