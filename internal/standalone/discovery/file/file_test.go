package file_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/file"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// noHeartbeat is longer than any test, so that changes are only detected by notifications.
const noHeartbeat = time.Hour

// startWatch starts a watch of path that ends with the test.
func startWatch(t *testing.T, path string, heartbeat time.Duration, change ...func(*file.Backend)) <-chan discovery.Update {
	t.Helper()
	b, err := file.New(path, discovery.Options{Heartbeat: heartbeat})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range change {
		c(b)
	}
	ctx, cancel := context.WithCancel(context.Background())
	updates := b.Watch(ctx)
	t.Cleanup(func() {
		cancel()
		for range updates {
			// Until it is closed: then all goroutines have ended.
		}
	})
	return updates
}

// next returns the next update, and fails the test after a timeout.
func next(t *testing.T, updates <-chan discovery.Update) discovery.Update {
	t.Helper()
	select {
	case u, open := <-updates:
		if !open {
			t.Fatal("the channel was closed, want an update")
		}
		return u
	case <-time.After(20 * time.Second):
		t.Fatal("no update")
	}
	panic("unreachable")
}

func wantEntries(t *testing.T, u discovery.Update, want ...discovery.Entry) {
	t.Helper()
	if diff := cmp.Diff(discovery.Update{Entries: want}, u); diff != "" {
		t.Error(diff)
	}
}

func wantError(t *testing.T, u discovery.Update, parts ...string) {
	t.Helper()
	if u.Err == nil {
		t.Fatalf("got the entries %v, want an error", u.Entries)
	}
	if u.Entries != nil {
		t.Errorf("got an error together with the entries %v", u.Entries)
	}
	for _, part := range parts {
		if !strings.Contains(u.Err.Error(), part) {
			t.Errorf("error %q lacks %q", u.Err, part)
		}
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// replace writes a new file and renames it over the old one, like most editors.
func replace(t *testing.T, path, text string) {
	t.Helper()
	write(t, path+".new", text)
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

func TestWatch_readsTheSyntax(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	write(t, path, "# the first rack\r\n10.0.0.[1:2]:2375\r\n\n\ufeff[::1]:2375  # inline\n#off:2375\r  unix:///run/docker.sock\n10.0.0.1:2375\nlast:2375")
	wantEntries(t, next(t, startWatch(t, path, noHeartbeat)),
		"10.0.0.1:2375", "10.0.0.2:2375", "[::1]:2375", "unix:///run/docker.sock", "last:2375")
}

func TestWatch_detectsAllKindsOfChanges(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	updates := startWatch(t, path, noHeartbeat)
	u := next(t, updates)
	wantError(t, u, "failed to read '"+path+"': no such file or directory")
	if !errors.Is(u.Err, fs.ErrNotExist) {
		t.Errorf("error %v does not report the missing file", u.Err)
	}

	replace(t, path, "a:1\n")
	wantEntries(t, next(t, updates), "a:1")

	replace(t, path, "a:1\nb:1\n")
	wantEntries(t, next(t, updates), "a:1", "b:1")

	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("c:1\n"); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	wantEntries(t, next(t, updates), "a:1", "b:1", "c:1")

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	wantError(t, next(t, updates), "no such file or directory")

	// The last list is still valid, so the same content causes no update, but a change does.
	replace(t, path, "# back\na:1\nb:1\nc:1\n")
	replace(t, path, "c:1\n")
	wantEntries(t, next(t, updates), "c:1")
}

func TestWatch_keepsEnginesDespiteInvalidLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	write(t, path, "a:1\nb:1\n")
	updates := startWatch(t, path, noHeartbeat)
	wantEntries(t, next(t, updates), "a:1", "b:1")

	replace(t, path, "# a typo\na1\nb:1\nc:1\n")
	wantError(t, next(t, updates), "failed to read all of '"+path+"'", "line 2: address a1: missing port in address", "no engine is removed")
	wantEntries(t, next(t, updates), "b:1", "c:1", "a:1")

	replace(t, path, "a:1\nc:1\n")
	wantEntries(t, next(t, updates), "a:1", "c:1")
}

func TestWatch_startsWithTheValidLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	write(t, path, "bad\na:1\n"+strings.Repeat("worse\n", 20))
	updates := startWatch(t, path, noHeartbeat)
	wantError(t, next(t, updates), "line 1: address bad", "line 11: address worse", "and 11 more lines")
	wantEntries(t, next(t, updates), "a:1")
}

func TestWatch_keepsTheListIfTheFileBecomesEmpty(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	write(t, path, "")
	updates := startWatch(t, path, noHeartbeat)
	wantEntries(t, next(t, updates))

	replace(t, path, "a:1\n")
	wantEntries(t, next(t, updates), "a:1")

	replace(t, path, "\n")
	wantError(t, next(t, updates), "failed to read '"+path+"': the file became empty")

	replace(t, path, "# none today\n")
	wantEntries(t, next(t, updates))
}

func TestWatch_limitsTheFileSize(t *testing.T) {
	dir := t.TempDir()
	large := filepath.Join(dir, "large")
	write(t, large, strings.Repeat("#"+strings.Repeat("x", 1022)+"\n", 1024)+"\n")
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ name, path, want string }{
		{"a file over 1 MiB", large, "larger than 1048576 bytes"},
		{"a pipe", pipe, "not a regular file"},
		{"a directory", dir, "not a regular file"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantError(t, next(t, startWatch(t, tc.path, noHeartbeat)), "failed to read '"+tc.path+"': "+tc.want)
		})
	}

	many := filepath.Join(dir, "many")
	write(t, many, fmt.Sprintf("h[1:%d]:1\none:1\n", discovery.MaxEntries))
	updates := startWatch(t, many, noHeartbeat)
	wantError(t, next(t, updates), "line 2: address one:1: more than 10000 engines in one list")
	if u := next(t, updates); len(u.Entries) != discovery.MaxEntries {
		t.Errorf("%d entries", len(u.Entries))
	}
}

func TestWatch_limitsTheNumberOfKeptEngines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	updates := startWatch(t, path, noHeartbeat)
	wantError(t, next(t, updates), "no such file")
	replace(t, path, "old[1:9000]:1\n")
	if u := next(t, updates); len(u.Entries) != 9000 {
		t.Fatalf("%d entries, %v", len(u.Entries), u.Err)
	}
	replace(t, path, "new[1:9000]:1\nbad\n")
	wantError(t, next(t, updates), "line 2")
	u := next(t, updates)
	if len(u.Entries) != discovery.MaxEntries || u.Entries[0] != "new1:1" || u.Entries[9000] != "old1:1" {
		t.Errorf("%d entries, %v", len(u.Entries), u.Err)
	}
}

func TestWatch_closesItsChannelWhenDone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "engines")
	write(t, path, "a:1\n")
	b, err := file.New(path, discovery.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	updates := b.Watch(ctx)
	wantEntries(t, next(t, updates), "a:1")
	cancel()
	for u := range updates {
		t.Errorf("got another update after the end of the context: %v", u)
	}
}

func TestNew_requiresAPath(t *testing.T) {
	if _, err := file.New("", discovery.Options{}); err == nil || !strings.Contains(err.Error(), "file:///etc/skep/engines") {
		t.Errorf("error %v", err)
	}
}

func TestRegister_isNotImplemented(t *testing.T) {
	b, err := file.New("engines", discovery.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Register(t.Context(), "a:1"); !errors.Is(err, discovery.ErrNotImplemented) {
		t.Errorf("error %v", err)
	}
}
