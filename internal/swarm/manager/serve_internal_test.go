package manager

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestListenControl_replacesOnlyAStaleSocket(t *testing.T) {
	dir, err := os.MkdirTemp("", "skep") // paths of t.TempDir may be too long
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "control.sock")
	stale, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	stale.(*net.UnixListener).SetUnlinkOnClose(false) // as after a crash
	_ = stale.Close()

	l, err := listenControl(path)
	if err != nil {
		t.Fatalf("the socket of a program that has ended is in the way: %v", err)
	}
	defer l.Close()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket has the mode %v, %v: only its owner may control the swarm", info.Mode(), err)
	}
	for at, text := range map[string]string{
		path: "another program serves the control socket",
		filepath.Join(dir, strings.Repeat("x", maxSocketPath)): "choose a shorter one with --control-socket",
		filepath.Join(dir, "missing", "control.sock"):          "open the control socket",
	} {
		if _, err := listenControl(at); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: got %v, want %q", at, err, text)
		}
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatalf("the program that serves the socket has lost it: %v", err)
	}
	_ = conn.Close()
}
