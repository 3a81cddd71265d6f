package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/daemon/apiserver"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/replica"
	"github.com/skep/skep/internal/testing/certtest"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/simengine"
)

// discovered is a discovery backend that sends an error and then this engine.
type discovered struct {
	discovery.Backend
	address string
}

func (d discovered) Watch(ctx context.Context) <-chan discovery.Update {
	updates := make(chan discovery.Update, 2)
	updates <- discovery.Update{Err: errors.New("no answer")}
	updates <- discovery.Update{Entries: discovery.Entries{discovery.Entry(d.address)}}
	context.AfterFunc(ctx, func() { close(updates) })
	return updates
}

// managed returns the configuration of a manager in a directory, with an engine on a socket there.
func managed(t *testing.T) (cfg ManageConfig, dir string) {
	t.Helper()
	dir = t.TempDir()
	policy, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, "engine.sock"))
	if err != nil {
		t.Fatal(err)
	}
	engine := enginetest.Start(t, enginetest.Config{})
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		simengine.Serve(ctx, engine, l)
	}()
	t.Cleanup(func() { stop(); <-done })
	return ManageConfig{
		Discovery: discovered{address: "unix://" + filepath.Join(dir, "engine.sock")}, Policy: policy, Logger: slog.New(slog.DiscardHandler),
		StateDir: filepath.Join(dir, "state"), StateRequired: true,
		Config: apiserver.Config{Hosts: []string{"unix://" + filepath.Join(dir, "skep.sock")}, MetricsAddr: "unix://" + filepath.Join(dir, "metrics.sock")},
	}, dir
}

// get returns what a server on a unix socket responds.
func get(socket, path string) string {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	resp, err := (&http.Client{Transport: transport}).Get("http://skep" + path)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func TestManage_servesEnginesAndReloadsUntilItIsStopped(t *testing.T) {
	cfg, dir := managed(t)
	certs := certtest.NewAuthority(t, "ca").Files("manager")
	cfg.TLS = apiserver.TLSFiles{
		Verify: true, CA: filepath.Join(certs, "ca.pem"),
		Cert: filepath.Join(certs, "cert.pem"), Key: filepath.Join(certs, "key.pem"),
	}
	reload, states := make(chan os.Signal), make(chan string, 10)
	cfg.Reload, cfg.Notify = reload, func(state string) error { states <- state; return errors.New("ignored") }
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- Manage(ctx, cfg) }()
	next := func(want string) {
		t.Helper()
		select {
		case got := <-states:
			if !strings.HasPrefix(got, want) {
				t.Errorf("the service manager was told %q, want %s", got, want)
			}
		case err := <-ended:
			t.Fatalf("ended before %s: %v", want, err)
		}
	}
	next("READY=1")
	enginetest.Eventually(t, "the engine is listed", func() bool {
		return strings.Contains(get(filepath.Join(dir, "skep.sock"), "/info"), `"Healthy"`)
	})
	for _, result := range []string{"done", "failed"} {
		reload <- syscall.SIGHUP
		next("RELOADING=1\nMONOTONIC_USEC=")
		next("READY=1")
		if text := get(filepath.Join(dir, "metrics.sock"), "/metrics"); !strings.Contains(text, `skep_tls_reloads_total{outcome="`+result+`"} 1`) {
			t.Errorf("the metrics lack one reload that has %s:\n%s", result, text)
		}
		if err := os.WriteFile(cfg.TLS.Cert, []byte("no certificate"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if len(states) != 1 || <-states != "STOPPING=1" {
		t.Error("the service manager was not told STOPPING=1 before the end")
	}
}

func TestManage_doesNotStartWithAnInvalidConfiguration(t *testing.T) {
	for want, spoil := range map[string]func(cfg *ManageConfig, dir string){
		"--tlscert":                func(cfg *ManageConfig, dir string) { cfg.TLS = apiserver.TLSFiles{Enable: true, Cert: dir, Key: dir} },
		"--state-dir":              func(cfg *ManageConfig, dir string) { cfg.StateDir = filepath.Join(dir, "engine.sock") },
		"open the leader election": func(cfg *ManageConfig, _ string) { cfg.Replication = &replica.Config{Discovery: "nodes://a"} },
		"no address to listen on":  func(cfg *ManageConfig, _ string) { cfg.Hosts = nil },
		"--metrics-addr":           func(cfg *ManageConfig, _ string) { cfg.MetricsAddr = "x://y" },
		"ftp":                      func(cfg *ManageConfig, _ string) { cfg.Hosts = append(cfg.Hosts, "ftp://host") },
	} {
		t.Run(want, func(t *testing.T) {
			cfg, dir := managed(t)
			spoil(&cfg, dir)
			if err := Manage(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v", err)
			}
			if _, err := os.Lstat(filepath.Join(dir, "skep.sock")); err == nil {
				t.Error("its socket is left")
			}
		})
	}
}
