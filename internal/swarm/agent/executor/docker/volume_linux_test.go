package docker_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/testing/enginetest"
)

// onThisMachine serves an engine on a unix socket, so that the executor sees its files.
func onThisMachine(t *testing.T, f *fake) func(*docker.Config) {
	l, err := net.Listen("unix", "")
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "engine"})
	proxy.Transport = &http.Transport{DialContext: f.Dial, DisableKeepAlives: true}
	server := &http.Server{Handler: proxy}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return func(cfg *docker.Config) {
		cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", l.Addr().String()) }
	}
}

func TestExecutor_checksTheTokenBeforeItCreatesAndBeforeItStarts(t *testing.T) {
	engine, dir := newFake(t, "busybox:latest"), t.TempDir()
	if err := os.Mkdir(dir+"/_data", 0o755); err != nil {
		t.Fatal(err)
	}
	setToken := func(token string) {
		if err := os.WriteFile(dir+"/skep-token", []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	engine.AddVolume(enginetest.Volume{Name: "data", Mountpoint: dir + "/_data"})
	e, db := run(t, engine, onThisMachine(t, engine)), taskWithVolume(nil)
	extension.SetNotes(db, extension.TaskNotes{Homes: extension.Tokens("").With("data", "a")})
	if err := e.Prepare(t.Context(), db, nil); err == nil || engine.mountedVolume(t) != "" {
		t.Errorf("without a token: %v", err)
	}
	setToken("a")
	if err := e.Prepare(t.Context(), db, nil); err != nil {
		t.Fatal(err)
	}
	setToken("b")
	if _, err := e.Start(t.Context(), db); err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("with another token: %v", err)
	}
}

func TestExecutor_refusesAnEmptyDirectoryAfterAChangeOfDevice(t *testing.T) {
	engine, device := newFake(t, "busybox:latest"), t.TempDir()
	bind := func(dir string) map[string]string {
		return map[string]string{"type": "none", "o": "bind", "device": dir}
	}
	engine.AddVolume(enginetest.Volume{Name: "data", Mountpoint: t.TempDir() + "/_data", DriverOpts: bind(t.TempDir())})
	e, db := run(t, engine, onThisMachine(t, engine)), taskWithVolume(&swarmv1.Driver{Options: bind(device)})
	extension.SetNotes(db, extension.TaskNotes{ExistingVolumes: "data"})
	if err := e.Prepare(t.Context(), db, nil); err == nil || engine.mountedVolume(t) != "" {
		t.Errorf("before the data is copied: %v", err)
	}
	if err := os.WriteFile(device+"/rows", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := e.Prepare(t.Context(), db, nil); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(device + "/rows"); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Start(t.Context(), db); err == nil || !strings.Contains(err.Error(), "its device has changed") {
		t.Errorf("without the disk: %v", err)
	}
}
