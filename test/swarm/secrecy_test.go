//go:build linux

package swarm_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSecrets_areReadableNowhere searches for known secrets in everything that a
// locked manager leaves on disk, logs at debug level, and exposes as metrics and
// profiles.
func TestSecrets_areReadableNowhere(t *testing.T) {
	s := newCluster(t, 2)
	watched := filepath.Join(s.Dir, "metrics.sock")
	mgr := s.newNode(t, 1, "--metrics-addr", "unix://"+watched)
	other := s.newNode(t, 2)
	mgr.docker("swarm", "init", "--autolock", "--advertise-addr", mgr.addr).ok(t)
	payload := "the-king-has-the-ears-of-a-donkey"
	mgr.dockerWith(s.clis[0], payload, "secret", "create", "ears", "-").ok(t)
	key := mgr.docker("swarm", "unlock-key", "-q").ok(t)
	known := map[string]string{
		"a secret's payload":     payload,
		"a private key":          "BEGIN PRIVATE KEY",
		"an older private key":   "BEGIN EC PRIVATE KEY",
		"the unlock key":         strings.TrimPrefix(key, "SWMKEY-1-"),
		"the token of workers":   mgr.token(t, "worker")[60:],
		"the token of managers":  mgr.token(t, "manager")[60:],
		"the payload in base 64": base64.StdEncoding.EncodeToString([]byte(payload))[:40],
	}
	other.join(t, mgr, "manager")
	mgr.docker("swarm", "ca", "--rotate").ok(t)
	other.restart(t)
	other.dockerWith(s.clis[0], key+"\n", "swarm", "unlock").ok(t)
	backup := filepath.Join(s.Dir, "backup")
	if out, err := s.Lab.Command(t.Context(), mgr.name, s.Exe, "backup", "--state-dir", mgr.state, backup).CombinedOutput(); err != nil {
		t.Fatalf("backup: %v\n%s", err, out)
	}

	look := func(where string, text []byte) {
		for what, secret := range known {
			if at := bytes.Index(text, []byte(secret)); at >= 0 {
				t.Errorf("%s shows %s: %q", where, what, text[max(0, at-60):min(len(text), at+100)])
			}
		}
	}
	files := 0
	err := filepath.WalkDir(s.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || strings.HasPrefix(path, filepath.Join(s.Dir, "config")) {
			return err
		}
		text, err := os.ReadFile(path)
		look(path, text)
		files++
		return err
	})
	if err != nil || files < 8 {
		t.Errorf("searched %d files, %v", files, err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", watched)
	}}}
	for _, path := range []string{"/metrics", "/debug/pprof/goroutine?debug=2", "/debug/pprof/heap?debug=1", "/debug/pprof/cmdline", "/debug/pprof/allocs?debug=1"} {
		resp, err := client.Get("http://skep" + path)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s, %v", path, resp.Status, err)
		}
		look(path, text)
	}
}
