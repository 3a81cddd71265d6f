// Package kv implements discovery with a key-value store: each engine is a key below one path, with
// its address as the value, that exists as long as it is announced. The package works with any
// kvstore.Store.
//
// An error of the store removes no engines: the last known ones stay. After an outage all
// announcements may have expired, so engines get one heartbeat to announce themselves again before
// they are removed.
package kv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/kvstore"
)

const (
	// OptPath is the option that replaces DefaultPath.
	OptPath = "kv.path"

	// DefaultPath is the path of the keys, relative to the prefix in the store's URL.
	DefaultPath = "docker/swarm/nodes"
)

// Backend is discovery with one store.
type Backend struct {
	open func() (kvstore.Store, error)
	path string
	opts discovery.Options

	mu        sync.Mutex // guards the fields below
	store     kvstore.Store
	announced map[string]bool // store is open while this is not empty
	calls     int             // number of calls that use store
	closed    bool
}

var (
	_ discovery.Backend = (*Backend)(nil)
	_ io.Closer         = (*Backend)(nil)
)

// New returns the backend for the keys below prefix. Each watch opens its own store and closes it.
// Register opens another one, which the last Deregister or Close closes.
func New(open func() (kvstore.Store, error), prefix string, opts discovery.Options) (*Backend, error) {
	opts = opts.WithDefaults()
	below := DefaultPath
	if p, ok := opts.Opts[OptPath]; ok {
		if below = strings.Trim(p, "/"); below == "" || path.Clean("/"+below) != "/"+below {
			return nil, fmt.Errorf("%s=%s is not a valid key path: use names separated by single slashes, as in %s", OptPath, p, DefaultPath)
		}
	}
	return &Backend{
		open:      open,
		path:      path.Join(strings.Trim(prefix, "/"), below),
		opts:      opts,
		announced: make(map[string]bool),
	}, nil
}

// Watch implements [discovery.Backend].
func (b *Backend) Watch(ctx context.Context) <-chan discovery.Update {
	w := &watch{Backend: b, updates: make(chan discovery.Update)}
	go w.run(ctx)
	return w.updates
}

// Register implements [discovery.Backend].
func (b *Backend) Register(ctx context.Context, addr string) error {
	key, err := b.key(addr)
	if err != nil {
		return err
	}
	store, err := b.acquireStore(addr)
	if err != nil {
		return err
	}
	defer b.releaseStore()
	return store.Announce(ctx, kvstore.Pair{Key: key, Value: addr}, b.opts.TTL)
}

// Deregister implements [discovery.Backend].
func (b *Backend) Deregister(ctx context.Context, addr string) error {
	key, err := b.key(addr)
	if err != nil {
		return err
	}
	b.mu.Lock()
	if !b.announced[addr] {
		b.mu.Unlock()
		return nil
	}
	store := b.store
	b.calls++
	b.mu.Unlock()
	defer b.releaseStore()

	if err := store.Withdraw(ctx, key); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.announced, addr)
	return nil
}

// acquireStore returns the store for an announcement of addr, and opens it if necessary.
func (b *Backend) acquireStore(addr string) (kvstore.Store, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, errors.New("announce " + addr + ": the discovery backend is closed")
	}
	if b.store == nil {
		store, err := b.open()
		if err != nil {
			return nil, err
		}
		b.store = store
	}
	b.announced[addr] = true
	b.calls++
	return b.store, nil
}

// releaseStore closes the store if it is no longer needed.
func (b *Backend) releaseStore() {
	b.mu.Lock()
	b.calls--
	unneeded := b.takeUnusedStore()
	b.mu.Unlock()
	if unneeded != nil {
		if err := unneeded.Close(); err != nil {
			b.opts.Logger.Debug("discovery: close the store", "error", err)
		}
	}
}

// takeUnusedStore returns the store and forgets it if it is no longer needed, or returns nil. The
// caller must hold mu, and close the store after releasing it.
func (b *Backend) takeUnusedStore() kvstore.Store {
	if b.calls > 0 || len(b.announced) > 0 {
		return nil
	}
	store := b.store
	b.store = nil
	return store
}

// Close closes the connection used for announcements after all calls that use it have ended.
// Announced addresses are not withdrawn, and expire as the store defines. Watches end with their own
// context.
func (b *Backend) Close() error {
	b.mu.Lock()
	b.closed = true
	clear(b.announced)
	unneeded := b.takeUnusedStore()
	b.mu.Unlock()
	if unneeded == nil {
		return nil
	}
	return unneeded.Close()
}

// key returns the key of an address.
func (b *Backend) key(addr string) (string, error) {
	if _, err := discovery.ParseAddress(addr); err != nil {
		return "", fmt.Errorf("announce: %w", err)
	}
	return path.Join(b.path, addr), nil
}
