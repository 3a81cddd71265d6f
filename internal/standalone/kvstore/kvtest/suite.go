// Package kvtest is the conformance test suite for kvstore.Store. Each store runs it, with a real
// server where one is available.
package kvtest

import (
	"context"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/skep/skep/internal/standalone/kvstore"
)

// Suite describes a server and how to make it fail.
type Suite struct {
	// Open opens a store on the server. The tests close it.
	Open func(t *testing.T) kvstore.Store

	// OpenCut opens a store and returns a function that cuts its network: all data is then dropped
	// in both directions, and no connection is closed. Tests that need it are skipped if it is nil,
	// like those for the functions below.
	OpenCut func(t *testing.T) (store kvstore.Store, cut func())

	// Pause suspends the server until Resume.
	Pause, Resume func(t *testing.T)

	// Restart restarts the server with its data.
	Restart func(t *testing.T)

	// Wipe restarts the server without its data.
	Wipe func(t *testing.T)

	// Around runs each test, for example in a synctest bubble with its own server; nil runs it
	// directly.
	Around func(t *testing.T, test func(t *testing.T))

	// Busy means that other tests run concurrently, so that leaks cannot be attributed to a test:
	// their TestMain must check for them.
	Busy bool

	// TTL is used for announcements and locks. The server must accept it.
	TTL time.Duration

	// Slack is how much later than TTL the server may expire a key.
	Slack time.Duration
}

// Run runs all tests that the server supports.
func (s Suite) Run(t *testing.T) {
	t.Helper()
	for _, tc := range []struct {
		name string
		run  func(Suite, *testing.T)
		can  bool
	}{
		{"an empty prefix has an empty list", Suite.listsNothing, true},
		{"announced keys are listed in order", Suite.listsAnnounced, true},
		{"a prefix is a path, not the beginning of a name", Suite.listsBelowPathOnly, true},
		{"a key is read", Suite.reads, true},
		{"an announcement that is repeated stays", Suite.repeats, true},
		{"an announcement takes a new value", Suite.replaces, true},
		{"an announcement expires after its client stops", Suite.expires, true},
		{"an announcement outlives the earlier one of another client", Suite.succeeds, true},
		{"a withdrawn key is deleted at once", Suite.withdraws, true},
		{"withdrawing an unknown key is not an error", Suite.withdrawsNothing, true},
		{"a watch sends the initial state and each change", Suite.watches, true},
		{"a slow reader of a watch gets the latest", Suite.watchesSlowly, true},
		{"a watch ends with its context", Suite.watchEnds, true},
		{"a lock is exclusive", Suite.isExclusive, true},
		{"a released lock is available at once", Suite.releases, true},
		{"a lock that is renewed outlives its ttl", Suite.renews, true},
		{"waiting for a lock ends with its context", Suite.lockGivesUp, true},
		{"a lock of a closed store is free after its ttl", Suite.lockEndsWithStore, true},
		{"closing a store ends everything", Suite.closes, true},
		{"a disconnected holder loses the lock before another client gets it", Suite.cutOff, s.OpenCut != nil},
		{"a hung server makes calls fail in time", Suite.hangs, s.Pause != nil},
		{"a hung server makes the holder lose the lock before another client gets it", Suite.lostWhileHung, s.Pause != nil},
		{"a watch reports a hung server and continues after it", Suite.watchesHung, s.Pause != nil},
		{"a watch continues after a restart of the server", Suite.watchesRestart, s.Restart != nil},
		{"an announcement that is repeated survives a restart", Suite.announcesRestart, s.Restart != nil},
		{"announcements and watches survive the loss of all data", Suite.wiped, s.Wipe != nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if !tc.can {
				t.Skip("this server doesn't support the failure of this test")
			}
			if !s.Busy {
				leaks := goleak.IgnoreCurrent()
				t.Cleanup(func() { goleak.VerifyNone(t, leaks) })
			}
			if s.Around == nil {
				tc.run(s, t)
				return
			}
			s.Around(t, func(t *testing.T) { tc.run(s, t) })
		})
	}
}

// open opens a store that is closed before the test checks for leaks.
func (s Suite) open(t *testing.T) kvstore.Store {
	t.Helper()
	store := s.Open(t)
	closeAfter(t, store)
	return store
}

func closeAfter(t *testing.T, store kvstore.Store) {
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error("close:", err)
		}
	})
}

// prefix returns a path that only this test uses.
func prefix(t *testing.T) string {
	b := []byte("kvtest/" + t.Name())
	for i, c := range b {
		switch {
		case c == '/' && i < len("kvtest/"), c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		default:
			b[i] = '-'
		}
	}
	return string(b)
}

// soon is how long a test waits for an event that should happen quickly.
const soon = 30 * time.Second

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
