package file_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/file"
)

// nothingWithin fails the test if an update arrives within d of the bubble's time.
func nothingWithin(t *testing.T, updates <-chan discovery.Update, d time.Duration) {
	t.Helper()
	select {
	case u := <-updates:
		t.Errorf("got the update %v within %s, want none", u, d)
	case <-time.After(d):
	}
}

func TestWatch_withoutNotificationsPollsAtEachHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "engines")
		write(t, path, "a:1\n")
		updates := startWatch(t, path, time.Minute, (*file.Backend).DisableNotifications)
		wantEntries(t, next(t, updates), "a:1")

		replace(t, path, "b:1\n")
		nothingWithin(t, updates, 59*time.Second)
		wantEntries(t, next(t, updates), "b:1")

		// An unchanged list causes no update, even if the file was modified.
		replace(t, path, "# touched\nb:1\n")
		nothingWithin(t, updates, 10*time.Minute)

		// The order of entries is significant.
		replace(t, path, "b:1\nc:1\n")
		wantEntries(t, wait(t, updates), "b:1", "c:1")
		replace(t, path, "c:1\nb:1\n")
		wantEntries(t, wait(t, updates), "c:1", "b:1")
	})
}

func TestWatch_reportsAnErrorAtEachHeartbeatAndKeepsTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "engines")
		write(t, path, "a:1\n")
		updates := startWatch(t, path, time.Minute, (*file.Backend).DisableNotifications)
		wantEntries(t, next(t, updates), "a:1")

		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for range 3 {
			wantError(t, wait(t, updates), "no such file or directory")
		}
		if took := time.Since(start); took != 3*time.Minute {
			t.Errorf("three errors took %s, want 3m", took)
		}
		replace(t, path, "a:1\n")
		nothingWithin(t, updates, 10*time.Minute)
	})
}

func TestWatch_detectsASwappedSymlinkAtTheHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "one"), "a:1\n")
		write(t, filepath.Join(dir, "two"), "b:1\n")
		// The layout of a mounted Kubernetes ConfigMap: engines → ..data → a directory.
		path, data := filepath.Join(dir, "engines"), filepath.Join(dir, "..data")
		link(t, "one", data)
		link(t, "..data", path)
		updates := startWatch(t, path, time.Minute, (*file.Backend).DisableNotifications)
		wantEntries(t, next(t, updates), "a:1")

		link(t, "two", data+".new")
		if err := os.Rename(data+".new", data); err != nil {
			t.Fatal(err)
		}
		wantEntries(t, wait(t, updates), "b:1")
	})
}

func TestWatch_readsOnceForABurstOfNotifications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "engines")
		events := make(chan fsnotify.Event)
		updates := startWatch(t, path, time.Hour, func(b *file.Backend) { b.UseEvents(events) })
		// Each attempt to read the missing file causes an error, which makes attempts countable.
		wantError(t, next(t, updates), "no such file")

		start := time.Now()
		for range 20 {
			events <- fsnotify.Event{Name: path, Op: fsnotify.Write}
			time.Sleep(time.Millisecond) // of the bubble's time
		}
		wantError(t, wait(t, updates), "no such file")
		if took := time.Since(start); took != 50*time.Millisecond {
			t.Errorf("the file was read after %s, want 50ms", took)
		}
		nothingWithin(t, updates, time.Minute)

		events <- fsnotify.Event{Name: path + ".new", Op: fsnotify.Create}
		nothingWithin(t, updates, time.Minute)
	})
}

func TestWatch_showsASlowReaderTheLatestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "engines")
		write(t, path, "a:1\n")
		updates := startWatch(t, path, time.Minute, (*file.Backend).DisableNotifications)
		synctest.Wait() // a:1 is ready to be received
		replace(t, path, "b:1\n")
		time.Sleep(5 * time.Minute) // of the bubble's time
		replace(t, path, "c:1\n")
		wantEntries(t, wait(t, updates), "a:1")
		wantEntries(t, wait(t, updates), "c:1")
	})
}

// wait is next for updates caused by a heartbeat.
func wait(t *testing.T, updates <-chan discovery.Update) discovery.Update {
	t.Helper()
	return <-updates
}

func link(t *testing.T, target, name string) {
	t.Helper()
	if err := os.Symlink(target, name); err != nil {
		t.Fatal(err)
	}
}
