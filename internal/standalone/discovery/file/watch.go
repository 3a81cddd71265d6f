package file

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/skep/skep/internal/standalone/discovery"
)

// settleTime is the delay between the first notification and reading the file, since an editor
// causes several for one save.
const settleTime = 50 * time.Millisecond

// watch is the state of one Watch call; only its goroutine accesses the fields.
type watch struct {
	*Backend
	updates chan discovery.Update

	known discovery.Entries // last list that was sent
	sent  bool              // a list has been sent

	notices     notifications
	notifyError string // why there are no notifications, or ""
}

// run reads the file and sends updates until ctx is done.
func (w *watch) run(ctx context.Context) {
	defer close(w.updates)
	heartbeat := time.NewTicker(w.heartbeat)
	defer heartbeat.Stop()
	defer func() { w.notices.close() }()

	// Subscribe before reading, so that no change in between is missed.
	w.subscribe()
	w.reread(ctx)
	var settled <-chan time.Time // nil unless a change was detected
	for {
		select {
		case <-ctx.Done():
			return
		case <-heartbeat.C:
			w.subscribe()
			settled = nil
			w.reread(ctx)
		case change := <-w.notices.events:
			if settled == nil && filepath.Base(change.Name) == filepath.Base(w.path) {
				settled = time.After(settleTime)
			}
		case err := <-w.notices.errs:
			w.logger.Debug("discovery file: a change may have been missed", "path", w.path, "error", err)
			if settled == nil {
				settled = time.After(settleTime)
			}
		case <-settled:
			settled = nil
			w.reread(ctx)
		}
	}
}

// subscribe enables notifications. It watches the directory and not the file, so that a file that is
// replaced or created later is detected too. It is called at each heartbeat, because the directory
// itself may be created or replaced.
func (w *watch) subscribe() {
	var err error
	if w.notices.add == nil {
		w.notices, err = w.notify()
	}
	if err == nil {
		err = w.notices.add(filepath.Dir(w.path))
	}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	if reason != "" && reason != w.notifyError {
		w.logger.Warn("discovery file: changes are noticed at each heartbeat only",
			"path", w.path, "heartbeat", w.heartbeat, "error", err)
	}
	w.notifyError = reason
}

// reread reads the file and sends an error, a changed list, or both. The error is sent first, so
// that a caller that reads only one update gets it.
func (w *watch) reread(ctx context.Context) {
	list, bad, err := read(w.path)
	if err == nil && list.empty && len(w.known) > 0 {
		err = errEmptied
	}
	if err != nil {
		discovery.Send(ctx, w.updates, discovery.Update{Err: fmt.Errorf("failed to read '%s': %w", w.path, err)})
		return
	}
	entries := list.entries
	if bad != nil {
		err := fmt.Errorf("failed to read all of '%s': %w; no engine is removed until this is corrected", w.path, bad)
		discovery.Send(ctx, w.updates, discovery.Update{Err: err})
		entries = withRetained(entries, w.known)
	}
	if !w.sent || !slices.Equal(entries, w.known) {
		w.known, w.sent = entries, true
		discovery.Send(ctx, w.updates, discovery.Update{Entries: entries})
	}
}

var errEmptied = errors.New("the file became empty; to remove all engines, leave a line with a comment in it")

// withRetained returns entries followed by the known entries that are missing, because an invalid
// line may be one of them with a typo. The result is limited, in case the list keeps changing while
// a line stays invalid.
func withRetained(entries, known discovery.Entries) discovery.Entries {
	_, missing := entries.Diff(known)
	room := max(0, discovery.MaxEntries-len(entries))
	return slices.Concat(entries, missing[:min(len(missing), room)])
}
