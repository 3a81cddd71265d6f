// Package kvstore is the interface between skep and existing key-value stores: keys with a TTL,
// watches, and locks that report their loss. Each store is a package below this one (etcd, consul,
// zk); kvstore/stores opens a store by URL.
//
// Discovery stores the addresses of engines, and election the address of the primary manager. Both
// are independent of the kind of store.
package kvstore

import (
	"context"
	"strings"
	"time"
)

// Pair is a key with its value. The key is a slash-separated path without a leading slash.
type Pair struct{ Key, Value string }

// PathPrefix returns the prefix that exactly the keys below path have: for nodes, it does not match
// nodes-old. For the whole store it is empty.
func PathPrefix(path string) string {
	if path = strings.Trim(path, "/"); path == "" {
		return ""
	}
	return path + "/"
}

// Snapshot is one message of a watch: all pairs below the watched prefix, sorted by key, or an
// error. After an error the previous pairs remain valid, and the watch continues.
type Snapshot struct {
	Pairs []Pair
	Err   error
}

// Store is a connection to a key-value store. Its methods are safe for concurrent use. Each returns
// when its context is done, or when the store has not responded within a timeout of a few seconds.
type Store interface {
	// List returns the pairs below prefix, sorted by key. The list is empty if there are none.
	List(ctx context.Context, prefix string) ([]Pair, error)

	// Watch sends all pairs below prefix immediately and after every change, and errors as they
	// occur. After an error it retries within the time retry. When ctx is done, it closes the
	// channel and ends all its goroutines. A slow reader may miss intermediate snapshots, but never
	// the latest.
	Watch(ctx context.Context, prefix string, retry time.Duration) <-chan Snapshot

	// Announce sets a key that expires ttl after its last Announce, or when this process ends, if
	// the store supports nothing else. Repeating it is cheap.
	Announce(ctx context.Context, p Pair, ttl time.Duration) error

	// Withdraw deletes a key set by Announce. A missing key is not an error.
	Withdraw(ctx context.Context, key string) error

	// Lock blocks until this client holds the lock on key, with a value that all clients can read.
	// It is held until Release, or until the store is unreachable. If the holder does not renew it,
	// it expires after ttl.
	Lock(ctx context.Context, p Pair, ttl time.Duration) (Lock, error)

	// Get returns the value of a key, or of the lock on it; ok is false if there is none.
	Get(ctx context.Context, key string) (value string, ok bool, err error)

	// Close closes the connection and ends all renewals.
	Close() error
}

// Lock is a held lock.
type Lock interface {
	// Lost returns a channel that is closed when another client holds or may hold the lock: at the
	// latest when its TTL has passed by the local clock since the last successful renewal was sent.
	// It is closed before the store gives the lock to another client, provided that both clocks run
	// at the same speed.
	Lost() <-chan struct{}

	// Release releases the lock immediately and ends its goroutines.
	Release(ctx context.Context) error
}
