package consul

import (
	"context"
	"time"

	"github.com/hashicorp/consul/api"
	"golang.org/x/time/rate"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// watchWait and lockWait are the wait times of blocking queries. A server that hangs is only
	// detected after them.
	watchWait = 15 * time.Second
	lockWait  = 10 * time.Second

	// Rate limit for queries on keys that change often, to protect Consul.
	queryInterval = 250 * time.Millisecond
	queryBurst    = 4
)

// poller repeats a blocking query, each time with the index of the last response. It must only be
// used by one goroutine.
type poller struct {
	store *Store
	wait  time.Duration
	// consistent makes the server confirm its leadership before it responds.
	consistent bool
	index      uint64
	limit      *rate.Limiter
}

func (s *Store) poller(wait time.Duration, consistent bool) *poller {
	return &poller{store: s, wait: wait, consistent: consistent, limit: rate.NewLimiter(rate.Every(queryInterval), queryBurst)}
}

// restart makes the next query return immediately.
func (p *poller) restart() { p.index = 0 }

// key blocks until a key changes and returns its entry, or nil if it does not exist.
func (p *poller) key(ctx context.Context, key string) (*api.KVPair, error) {
	var entry *api.KVPair
	err := p.query(ctx, func(q *api.QueryOptions) (meta *api.QueryMeta, err error) {
		entry, meta, err = p.store.client.KV().Get(key, q)
		return meta, err
	})
	return entry, p.store.explainAny(ctx, "watch the key "+key, err)
}

// below blocks until a key below dir changes and returns all of them.
func (p *poller) below(ctx context.Context, dir string) (api.KVPairs, error) {
	var entries api.KVPairs
	err := p.query(ctx, func(q *api.QueryOptions) (meta *api.QueryMeta, err error) {
		entries, meta, err = p.store.client.KV().List(dir, q)
		return meta, err
	})
	if err == nil && len(entries) == 0 {
		p.limit.Reserve() // the next query waits for this request, too
		return nil, p.store.checkReadable(ctx, dir)
	}
	return entries, p.store.explainAny(ctx, "watch the keys below "+dir, err)
}

func (p *poller) query(ctx context.Context, do func(*api.QueryOptions) (*api.QueryMeta, error)) error {
	// Not limit.Wait: it fails before the context is done.
	if err := backoff.Sleep(ctx, p.limit.Reserve().Delay()); err != nil {
		return err
	}
	timeout := p.store.timeout
	if p.index > 0 {
		// Consul adds up to a sixteenth as jitter.
		timeout += p.wait + p.wait/16
	}
	call, done := p.store.call(ctx, timeout)
	defer done()
	q := &api.QueryOptions{WaitIndex: p.index, RequireConsistent: p.consistent}
	if p.index > 0 {
		q.WaitTime = p.wait
	}
	meta, err := do(q.WithContext(call))
	if err != nil {
		// Changes since then are unknown: the next query must return immediately.
		p.index = 0
		return err
	}
	p.index = nextIndex(p.index, meta.LastIndex)
	return nil
}

// nextIndex returns the index for the next query. An index that has decreased (restored snapshot,
// removed key) is reset; otherwise changes would be missed until it has caught up. The result is at
// least 1, because a query with 0 does not block.
func nextIndex(last, got uint64) uint64 {
	if got < last {
		return 0
	}
	return max(got, 1)
}
