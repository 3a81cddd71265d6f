// Package etcd implements the key-value store for etcd 3.4 or newer, with API version 3. Announced
// keys and locks are attached to leases.
//
// A Store has one client with its connections. Timeouts of calls and pings on the connections detect
// a store that hangs.
package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/standalone/kvstore"
)

const (
	// defaultTimeout bounds a call.
	defaultTimeout = 3 * time.Second

	// The minimum interval in the client library.
	pingInterval = 10 * time.Second
	pingTimeout  = 3 * time.Second

	// maxReconnectDelay bounds the delay between attempts to connect. The default of two minutes
	// would be too long after an outage.
	maxReconnectDelay = 3 * time.Second

	// maxResponse is the maximum size of a response in bytes: ten thousand addresses need far less.
	maxResponse = 32 << 20
)

// Options configures a store. The zero value is usable.
type Options struct {
	TLS     *tls.Config   // nil means plaintext
	Timeout time.Duration // of one call; 0 means 3 s
}

// Store is a connection to an etcd cluster.
type Store struct {
	name    string // used in errors
	client  *clientv3.Client
	timeout time.Duration

	mu        sync.Mutex // guards the fields below
	announced map[string]announcement
	locks     map[*lock]struct{}
	closed    bool
}

var _ kvstore.Store = (*Store)(nil)

// New returns the store at the endpoints, each host:port. It does not wait for a connection.
func New(endpoints []string, o Options) (*Store, error) {
	if o.Timeout <= 0 {
		o.Timeout = defaultTimeout
	}
	urls := make([]string, len(endpoints))
	scheme := "http://"
	if o.TLS != nil {
		scheme = "https://"
	}
	for i, e := range endpoints {
		urls[i] = scheme + e
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            urls,
		TLS:                  o.TLS,
		DialTimeout:          o.Timeout,
		DialKeepAliveTime:    pingInterval,
		DialKeepAliveTimeout: pingTimeout,
		PermitWithoutStream:  false,
		MaxCallRecvMsgSize:   maxResponse,
		MaxUnaryRetries:      3, // few: an error with the cause is better than another retry
		Logger:               zap.NewNop(),
		DialOptions: []grpc.DialOption{
			// Web proxies do not apply to a nearby store.
			grpc.WithNoProxy(),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxReconnectDelay},
				MinConnectTimeout: o.Timeout,
			}),
		},
	})
	if err != nil {
		return nil, fmt.Errorf("etcd at %s: %w", strings.Join(endpoints, ","), err)
	}
	return &Store{
		name:      "etcd at " + strings.Join(endpoints, ","),
		client:    client,
		timeout:   o.Timeout,
		announced: make(map[string]announcement),
		locks:     make(map[*lock]struct{}),
	}, nil
}

// Close implements [kvstore.Store]. Locks that are still held are lost, and expire after their TTL.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	held := s.locks
	s.locks = nil
	s.mu.Unlock()
	for l := range held {
		l.renewer.Stop()
	}
	if err := s.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: close: %w", s.name, err)
	}
	return nil
}

// List implements [kvstore.Store].
func (s *Store) List(ctx context.Context, prefix string) ([]kvstore.Pair, error) {
	pairs, _, err := s.list(ctx, prefix)
	return sorted(pairs), err
}

// list also returns the store revision of the result.
func (s *Store) list(ctx context.Context, prefix string) (map[string]string, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	resp, err := s.client.Get(ctx, kvstore.PathPrefix(prefix), clientv3.WithPrefix())
	if err != nil {
		return nil, 0, s.explain("list "+prefix, err)
	}
	pairs := make(map[string]string, len(resp.Kvs))
	for _, kv := range resp.Kvs {
		pairs[string(kv.Key)] = string(kv.Value)
	}
	return pairs, resp.Header.Revision, nil
}

// Get implements [kvstore.Store].
func (s *Store) Get(ctx context.Context, key string) (string, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	resp, err := s.client.Get(ctx, key)
	if err != nil {
		return "", false, s.explain("read "+key, err)
	}
	if len(resp.Kvs) == 0 {
		return "", false, nil
	}
	return string(resp.Kvs[0].Value), true, nil
}

// explain adds to an error which store failed and what to check.
func (s *Store) explain(doing string, err error) error {
	if errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded ||
		status.Code(err) == codes.Unavailable {
		return fmt.Errorf("%s does not answer (%s): %w", s.name, doing, err)
	}
	if e := rpctypes.Error(err); errors.Is(e, rpctypes.ErrUserEmpty) || errors.Is(e, rpctypes.ErrPermissionDenied) {
		return fmt.Errorf("%s does not permit to %s: give skep a client certificate whose common name is a user of etcd that may read and write there: %w", s.name, doing, e)
	}
	return fmt.Errorf("%s: %s: %w", s.name, doing, err)
}

func sorted(pairs map[string]string) []kvstore.Pair {
	var list []kvstore.Pair
	for key, value := range pairs {
		list = append(list, kvstore.Pair{Key: key, Value: value})
	}
	slices.SortFunc(list, func(a, b kvstore.Pair) int { return strings.Compare(a.Key, b.Key) })
	return list
}
