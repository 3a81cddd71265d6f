package kv_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/kvstore"
)

func TestWatch_keepsEnginesForAHeartbeatAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		updates := startWatch(t, backend(t, f, "", discovery.Options{Heartbeat: time.Minute}))
		f.snapshots <- listed("a:1", "b:1")
		wantEntries(t, updates, "a:1", "b:1")
		f.snapshots <- kvstore.Snapshot{Err: errors.New("down")}
		wantError(t, updates, "down")

		back := time.Now()
		f.snapshots <- listed() // all announcements had expired
		f.snapshots <- listed("a:1")
		wantEntries(t, updates, "a:1")
		if got := time.Since(back); got != time.Minute {
			t.Errorf("engine b was removed after %v, want 1m", got)
		}
		f.snapshots <- listed() // still missing after the grace period
		wantEntries(t, updates)
	})
}
