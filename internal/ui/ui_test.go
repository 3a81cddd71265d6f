package ui

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/testing/certtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// away returns a client of an API that does not exist.
func away(t *testing.T) *skepclient.Client {
	t.Helper()
	api, err := client.New(client.WithHost("unix://" + filepath.Join(t.TempDir(), "gone.sock")))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	return skepclient.New(api)
}

func TestRun_servesWhileTheClusterIsAway(t *testing.T) {
	files := certtest.NewAuthority(t, "test").Files("page")
	for name, config := range map[string]Config{
		"http://127.0.0.1:":  {},
		"https://127.0.0.1:": {CertFile: filepath.Join(files, "cert.pem"), KeyFile: filepath.Join(files, "key.pem")},
	} {
		config.API, config.Address, config.Logger = away(t), "127.0.0.1:0", slog.New(slog.DiscardHandler)
		var next string
		config.NewLink = func(link string) { next = link }
		s, err := Listen(config)
		if err != nil {
			t.Fatal(err)
		}
		first := s.Link()
		if !strings.HasPrefix(first, name) {
			t.Errorf("the link is %s", first)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()

		jar, _ := cookiejar.New(nil)
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		browser := http.Client{Jar: jar, Transport: transport}
		page, _, _ := strings.Cut(first, "?")
		root := page + s.guard.Root()[1:] + "/"
		for _, step := range []struct {
			address string
			refused bool
		}{{root, true}, {first, false}, {root, false}} {
			resp, err := browser.Get(step.address)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if refused := resp.StatusCode == http.StatusUnauthorized; refused != step.refused {
				t.Errorf("%s: status %d", step.address, resp.StatusCode)
			}
		}
		if next == first || !strings.HasPrefix(next, page+"?token=") {
			t.Errorf("after %s, the next link is %s", first, next)
		}
		transport.CloseIdleConnections()
		stop()
		if err := <-ended; err != nil {
			t.Errorf("Run returned %v", err)
		}
	}
}

func TestListen_refusesWhatOthersCouldReach(t *testing.T) {
	files := certtest.NewAuthority(t, "test").Files("page")
	cert, key := filepath.Join(files, "cert.pem"), filepath.Join(files, "key.pem")
	const password = "correct horse battery"
	for name, tc := range map[string]struct {
		config Config
		want   string
	}{
		"all addresses":    {Config{Address: "0.0.0.0:0"}, "--tlscert"},
		"no address":       {Config{Address: ":0"}, "--tlscert"},
		"all of IPv6":      {Config{Address: "[::]:0"}, "--tlscert"},
		"without TLS":      {Config{Address: "0.0.0.0:0", Password: password}, "--tlscert"},
		"without password": {Config{Address: "0.0.0.0:0", CertFile: cert, KeyFile: key}, "--password-file"},
		"a short password": {Config{Address: "0.0.0.0:0", CertFile: cert, KeyFile: key, Password: "swarm"}, "12 characters"},
		"without key":      {Config{Address: "127.0.0.1:0", CertFile: cert}, "set both"},
		"another's key":    {Config{Address: "127.0.0.1:0", CertFile: cert, KeyFile: cert}, "with key"},
		"a missing file":   {Config{Address: "127.0.0.1:0", CertFile: "gone.pem", KeyFile: key}, "gone.pem"},
		"without a port":   {Config{Address: "127.0.0.1"}, "missing port"},
	} {
		s, err := Listen(tc.config)
		if err == nil {
			_ = s.listener.Close()
		}
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got error %v", name, err)
		}
	}
}

func TestListen_saysThatThePortIsTaken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := Listen(Config{Address: l.Addr().String()}); err == nil || !strings.Contains(err.Error(), "choose another --port") {
		t.Errorf("got error %v", err)
	}
}

func TestRun_admitsABrowserOverTLSOnlyWithThePassword(t *testing.T) {
	const password = "correct horse battery"
	files := certtest.NewAuthority(t, "test").Files("page")
	s, err := Listen(Config{
		API: away(t), Address: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler), Password: password,
		CertFile: filepath.Join(files, "cert.pem"), KeyFile: filepath.Join(files, "key.pem"),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()

	jar, _ := cookiejar.New(nil)
	browser := http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	statusOf := func(r *http.Request) int {
		resp, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
	site := "https://" + s.listener.Addr().String()
	for _, attempt := range []struct {
		password string
		want     int
	}{{"a wrong password", http.StatusUnauthorized}, {password, http.StatusOK}} {
		form := url.Values{"password": {attempt.password}}
		login, _ := http.NewRequest(http.MethodPost, site+"/login", strings.NewReader(form.Encode()))
		login.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		login.Header.Set("Origin", site)
		statusOf(login)
		overview, _ := http.NewRequest(http.MethodGet, site+s.guard.Root()+"/", http.NoBody)
		if got := statusOf(overview); got != attempt.want {
			t.Errorf("after %q: status %d", attempt.password, got)
		}
	}
	browser.CloseIdleConnections()
	stop()
	if err := <-ended; err != nil {
		t.Errorf("Run returned %v", err)
	}
}
