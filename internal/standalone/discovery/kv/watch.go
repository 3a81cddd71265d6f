package kv

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// watch is the state of one Watch call; only its goroutine accesses the fields.
type watch struct {
	*Backend
	updates chan discovery.Update

	known discovery.Entries // last list that was sent
	sent  bool              // a list has been sent
	bad   string            // last reported invalid entries

	listed  discovery.Entries // current entries in the store
	failed  bool              // the last snapshot was an error
	grace   *time.Timer       // no engine is removed until it fires
	inGrace bool              // grace is running
}

// run opens a store and sends its updates until ctx is done.
func (w *watch) run(ctx context.Context) {
	defer close(w.updates)
	w.grace = time.NewTimer(w.opts.Heartbeat)
	w.grace.Stop()
	defer w.grace.Stop()
	for ctx.Err() == nil {
		store, err := w.open()
		if err == nil {
			w.follow(ctx, store)
			if err := store.Close(); err != nil {
				w.opts.Logger.Debug("discovery: close the store", "error", err)
			}
			return
		}
		// Retried, because certificate files may reappear.
		w.fail(ctx, err)
		_ = backoff.Sleep(ctx, w.opts.Heartbeat)
	}
}

func (w *watch) follow(ctx context.Context, store kvstore.Store) {
	snapshots := store.Watch(ctx, w.path, w.opts.Heartbeat)
	for {
		select {
		case <-w.grace.C:
			w.inGrace = false
			w.sendList(ctx)
		case s, open := <-snapshots:
			switch {
			case !open:
				return
			case s.Err != nil:
				w.fail(ctx, s.Err)
			default:
				w.apply(ctx, s.Pairs)
			}
		}
	}
}

func (w *watch) fail(ctx context.Context, err error) {
	w.failed = true
	w.grace.Stop()
	w.inGrace = false
	discovery.Send(ctx, w.updates, discovery.Update{Err: err})
}

// apply handles a list from the store, and reports invalid addresses.
func (w *watch) apply(ctx context.Context, pairs []kvstore.Pair) {
	var list discovery.Builder
	var bad []string
	for _, p := range pairs {
		if err := list.AddAddress(strings.TrimSpace(p.Value)); err != nil {
			bad = append(bad, fmt.Sprintf("%s: %v", p.Key, err))
		}
	}
	w.listed = list.Entries()
	if w.failed {
		w.failed, w.inGrace = false, true
		w.grace.Reset(w.opts.Heartbeat)
	}
	if report := strings.Join(bad, "\n"); report != w.bad {
		if w.bad = report; report != "" {
			discovery.Send(ctx, w.updates, discovery.Update{Err: badEntries(bad)})
		}
	}
	w.sendList(ctx)
}

// badEntries describes only the first one, because the store may contain anything.
func badEntries(bad []string) error {
	if len(bad) == 1 {
		return fmt.Errorf("ignoring an entry in the store that is not an engine address: %s", bad[0])
	}
	return fmt.Errorf("ignoring %d entries in the store that are not engine addresses, the first is %s", len(bad), bad[0])
}

// sendList sends the engines if they have changed.
func (w *watch) sendList(ctx context.Context) {
	entries := w.listed
	if w.inGrace {
		_, missing := entries.Diff(w.known)
		room := max(0, discovery.MaxEntries-len(entries))
		entries = slices.Concat(entries, missing[:min(len(missing), room)])
	}
	added, removed := entries.Diff(w.known)
	if w.sent && len(added) == 0 && len(removed) == 0 {
		return
	}
	w.known, w.sent = entries, true
	discovery.Send(ctx, w.updates, discovery.Update{Entries: slices.Clone(entries)})
}
