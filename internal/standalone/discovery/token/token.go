// Package token implements discovery with a token service such as skep hub: engines announce their
// addresses there under a token, and managers fetch the list at each heartbeat.
//
// The package is only a client. It trusts the hub as little as possible: addresses from it must be a
// host and a port, not a local socket or a range, and responses cannot make the client send the
// token elsewhere. The protocol is compatible with standalone Docker Swarm.
package token

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/standalone/discovery"
)

// Backend is discovery with one token.
type Backend struct {
	hub       *hub
	token     string
	heartbeat time.Duration
	ttl       time.Duration

	mu        sync.Mutex
	announced map[string]bool // addresses sent by Register, even if the request failed; guarded by mu
}

var _ discovery.Backend = (*Backend)(nil)

// New returns the backend for the part of the URL after token://: a token, preceded by the hub's
// address unless options or environment have one. It makes no requests.
func New(rest string, opts discovery.Options) (*Backend, error) {
	opts = opts.WithDefaults()
	at, err := parseTokenURL(rest)
	if err != nil {
		return nil, err
	}
	base, err := baseURL(at, opts.Opts, os.Getenv)
	if err != nil {
		return nil, err
	}
	h, err := newHub(base, opts.Opts)
	if err != nil {
		return nil, err
	}
	return &Backend{hub: h, token: at.token, heartbeat: opts.Heartbeat, ttl: opts.TTL, announced: make(map[string]bool)}, nil
}

// Create creates a new token on the hub that the options or the environment name.
func Create(ctx context.Context, opts discovery.Options) (string, error) {
	base, err := baseURL(tokenURL{}, opts.Opts, os.Getenv)
	if err != nil {
		return "", err
	}
	h, err := newHub(base, opts.Opts)
	if err != nil {
		return "", err
	}
	defer h.close()
	return h.create(ctx)
}

// Watch implements [discovery.Backend].
func (b *Backend) Watch(ctx context.Context) <-chan discovery.Update {
	w := &watch{Backend: b, updates: make(chan discovery.Update)}
	go w.run(ctx)
	return w.updates
}

// Register implements [discovery.Backend].
func (b *Backend) Register(ctx context.Context, addr string) error {
	// A request that timed out may have been handled.
	b.mu.Lock()
	b.announced[addr] = true
	b.mu.Unlock()
	defer b.hub.close()
	seconds := int64((b.ttl + time.Second - 1) / time.Second)
	query := url.Values{"ttl": {strconv.FormatInt(seconds, 10)}}
	_, _, _, err := b.hub.call(ctx, http.MethodPost, b.hub.clusterURL(b.token, query), addr, http.Header{"Content-Type": {"text/plain"}})
	return err
}

// Deregister implements [discovery.Backend].
func (b *Backend) Deregister(ctx context.Context, addr string) error {
	b.mu.Lock()
	announced := b.announced[addr]
	b.mu.Unlock()
	if !announced {
		return nil
	}
	defer b.hub.close()
	_, _, _, err := b.hub.call(ctx, http.MethodDelete, b.hub.clusterURL(b.token, url.Values{"addr": {addr}}), "", nil)
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	b.mu.Lock()
	delete(b.announced, addr)
	b.mu.Unlock()
	return nil
}

// watch is the state of one Watch call; only its goroutine accesses the fields.
type watch struct {
	*Backend
	updates chan discovery.Update

	last  addresses         // last response of the hub
	known discovery.Entries // last list that was sent
	sent  bool              // a list has been sent
}

// run polls the hub immediately and at each heartbeat, until ctx is done.
func (w *watch) run(ctx context.Context) {
	defer close(w.updates)
	defer w.hub.close()
	heartbeat := time.NewTicker(w.heartbeat)
	defer heartbeat.Stop()
	for {
		w.poll(ctx)
		select {
		case <-ctx.Done():
			return
		case <-heartbeat.C:
		}
	}
}

// poll sends an error, a changed list, or both. The error is sent first, so that a caller that reads
// only one update gets it.
func (w *watch) poll(ctx context.Context) {
	last, err := w.hub.list(ctx, w.token, w.last)
	if ctx.Err() != nil {
		return // cancellation is not an error of the hub
	}
	if err != nil {
		discovery.Send(ctx, w.updates, discovery.Update{Err: err})
		return
	}
	w.last = last
	entries, err := readEntries(last.list)
	if err != nil {
		discovery.Send(ctx, w.updates, discovery.Update{Err: w.hub.wrapError(err)})
	}
	if !w.sent || !slices.Equal(entries, w.known) {
		w.known, w.sent = entries, true
		discovery.Send(ctx, w.updates, discovery.Update{Entries: entries})
	}
}

// readEntries returns the valid addresses of a list, and an error about an invalid one, which must
// not hide the others.
func readEntries(list []string) (discovery.Entries, error) {
	var b discovery.Builder
	var bad error
	for _, text := range list {
		if err := b.AddAddress(text); err != nil && bad == nil {
			bad = fmt.Errorf("ignoring an invalid address from the hub: %w", err)
		}
	}
	return b.Entries(), bad
}
