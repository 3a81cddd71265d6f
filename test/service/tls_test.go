//go:build linux

package service_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// ping sends a request over an open connection.
func ping(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	if _, err := fmt.Fprint(conn, "GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "OK" {
		return fmt.Errorf("%q %w", body, err)
	}
	return nil
}

// visit also sends a request, because TLS 1.3 reports a rejected client certificate with the
// response.
func visit(addr string, cfg *tls.Config) (tls.ConnectionState, error) {
	conn, err := tls.Dial("tcp", addr, cfg)
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer conn.Close()
	return conn.ConnectionState(), ping(conn)
}

func TestTLS_newConnectionsUseNewCertificatesAfterAReload(t *testing.T) {
	former, next := newAuthority(t, "former CA"), newAuthority(t, "next CA")
	files, addr := former.identity(t, "manager, formerly"), freePort(t)
	p := manage(t, append(files.flags(), "-H", addr, "nodes://127.0.0.1:1")...)
	early, late := former.identity(t, "early"), next.identity(t, "late")

	open, err := tls.Dial("tcp", addr, early.client())
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if err := ping(open); err != nil {
		t.Fatal(err)
	}
	early.docker(addr).wantOutput("skep", "version")

	files.renewFrom(next.identity(t, "manager, renewed"))
	if state, err := visit(addr, early.client()); err != nil || state.PeerCertificates[0].Subject.CommonName != "manager, formerly" {
		t.Errorf("certificates were used before the reload: %v", err)
	}
	p.reload()
	if err := ping(open); err != nil {
		t.Errorf("the connection that was open: %v", err)
	}
	if state, err := visit(addr, late.client()); err != nil || state.PeerCertificates[0].Subject.CommonName != "manager, renewed" {
		t.Errorf("a client of the next CA: %v", err)
	}
	late.docker(addr).wantOutput("skep", "version")
	trusting := early.client()
	trusting.InsecureSkipVerify = true // so that only skep can reject
	if _, err := visit(addr, trusting); err == nil {
		t.Error("a client of the former CA is still accepted")
	}

	// An incomplete renewal has no effect.
	files.write("key.pem", []byte("nonsense"))
	p.reload()
	if _, err := visit(addr, late.client()); err != nil {
		t.Errorf("after a reload of a broken key: %v", err)
	}
	if !strings.Contains(p.output(), "reloading certificates failed; the previous ones stay in use") {
		t.Errorf("not logged:\n%s", p.output())
	}
	p.stop()
}

func TestTLS_isNoOlderThan12AndSpeaksHTTP1(t *testing.T) {
	ca, addr := newAuthority(t, "CA"), freePort(t)
	manage(t, append(ca.identity(t, "manager").flags(), "-H", addr, "nodes://127.0.0.1:1")...)
	for version, welcome := range map[uint16]bool{tls.VersionTLS10: false, tls.VersionTLS11: false, tls.VersionTLS12: true, tls.VersionTLS13: true} {
		cfg := ca.identity(t, "client").client()
		cfg.MinVersion, cfg.MaxVersion, cfg.NextProtos = version, version, []string{"h2", "http/1.1"}
		state, err := visit(addr, cfg)
		if (err == nil) != welcome {
			t.Errorf("%s: %v", tls.VersionName(version), err)
		}
		if welcome && state.NegotiatedProtocol != "http/1.1" {
			t.Errorf("%s speaks %q", tls.VersionName(version), state.NegotiatedProtocol)
		}
	}
}

// Anyone can get a certificate from a CA that the system trusts.
func TestTLSVerify_rejectsPublicCAs(t *testing.T) {
	ours, public := newAuthority(t, "our CA"), newAuthority(t, "public CA")
	stranger := public.identity(t, "stranger")
	manager := ours.identity(t, "manager")

	// This engine has a certificate of the public CA. skep must not send requests to it.
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: stranger.client().Certificates})
	if err != nil {
		t.Fatal(err)
	}
	spoken := make(chan struct{}, 1)
	server := &http.Server{ErrorLog: discardLogger(), Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		select {
		case spoken <- struct{}{}:
		default:
		}
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = server.Serve(l) }()
	t.Cleanup(func() { server.Close(); <-done })

	addr := freePort(t)
	p := program{
		args: manageLine(t, append(manager.flags(), "-H", addr, "nodes://"+l.Addr().String())...),
		env:  []string{"SSL_CERT_FILE=" + stranger.file("ca.pem"), "SSL_CERT_DIR=/nowhere"},
	}.start(t)
	p.waitForNotify("READY=1")
	if _, err := visit(addr, ours.identity(t, "friend").client()); err != nil {
		t.Errorf("a client of our CA: %v", err)
	}
	cfg := stranger.client()
	cfg.InsecureSkipVerify = true // so that only skep can reject
	if _, err := visit(addr, cfg); err == nil {
		t.Error("a client with a certificate of a public CA was accepted")
	}
	cfg.Certificates = nil
	if _, err := visit(addr, cfg); err == nil {
		t.Error("a client without a certificate was accepted")
	}
	stranger.trust(ours)
	// Now and then the client reports a closed connection instead of the server's alert.
	for attempt := 1; ; attempt++ {
		out, err := stranger.docker(addr).run("version")
		if err != nil && strings.Contains(out+err.Error(), "certificate") {
			break
		}
		if err == nil || attempt == 3 {
			t.Fatalf("a client of another CA: %v\n%s", err, out)
		}
	}

	friend := ours.identity(t, "friend").docker(addr)
	for until := time.Now().Add(waitTimeout); ; time.Sleep(50 * time.Millisecond) {
		out, err := friend.run("info")
		if err == nil && strings.Contains(out, "certificate") {
			break // info has the error
		}
		if time.Now().After(until) {
			t.Fatalf("an engine with a certificate of a public CA: %v\n%s\n%s", err, out, p.output())
		}
	}
	select {
	case <-spoken:
		t.Error("an engine with a certificate of a public CA received a request")
	default:
	}
	p.stop()
}

// Engines require a client certificate of the CA, like skep.
func TestTLSVerify_betweenAllThree(t *testing.T) {
	ca, addr := newAuthority(t, "CA"), freePort(t)
	own := ca.identity(t, "engine").client()
	engine := engineTLS(t, &tls.Config{Certificates: own.Certificates, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: own.RootCAs})
	p := manage(t, append(ca.identity(t, "manager").flags(), "-H", addr, "nodes://"+engine)...)
	docker := ca.identity(t, "client").docker(addr)
	docker.awaitEngine()
	docker.wantOutput("", "run", "-d", "--name", "web", "--network", "none", "busybox")
	docker.wantOutput("web", "ps", "--filter", "name=web")
	p.stop()
}

func TestTLS_withoutVerifyAcceptsAllClients(t *testing.T) {
	files, addr := newAuthority(t, "CA").identity(t, "manager"), freePort(t)
	stranger := newAuthority(t, "another CA").identity(t, "engine")
	engine := engineTLS(t, &tls.Config{Certificates: stranger.client().Certificates})
	p := manage(t, "--tls", "--tlscert", files.file("cert.pem"), "--tlskey", files.file("key.pem"), "-H", addr, "nodes://"+engine)
	dockerCLI(t, "tcp://"+addr).wantError("HTTP request to an HTTPS server", "version")
	anyone := dockerCLI(t, "tcp://"+addr)
	await(t, "the engine is there", func() bool {
		out, err := anyone.run("--tls", "--tlscacert=", "ps")
		return err == nil && strings.Contains(out, "sim-c1")
	})
	p.stop()
}

func TestListeners_withoutAuthenticationAreLoggedAtStartup(t *testing.T) {
	files := newAuthority(t, "CA").identity(t, "manager")
	for _, tc := range []struct {
		name string
		args []string
		want string // "" for no warning
	}{
		{"plaintext for all", []string{"--insecure", "-H", "0.0.0.0:0"}, "accepts unauthenticated clients without encryption, because --insecure is set"},
		{"TLS for anyone", []string{"--tls", "--tlscert", files.file("cert.pem"), "--tlskey", files.file("key.pem"), "-H", "0.0.0.0:0"}, "accepts unauthenticated clients; set --tlsverify and --tlscacert"},
		{"TLS for those of the CA", append(files.flags(), "-H", "0.0.0.0:0"), ""},
		{"loopback", []string{"--insecure", "-H", "127.0.0.1:0"}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			state := t.TempDir()
			for range 2 {
				p := manage(t, append([]string{"--state-dir", state}, append(tc.args, "nodes://127.0.0.1:1")...)...)
				p.stop()
				warned := strings.Contains(p.output(), "level=WARN")
				if warned != (tc.want != "") || !strings.Contains(p.output(), tc.want) {
					t.Errorf("want a warning with %q:\n%s", tc.want, p.output())
				}
			}
		})
	}
	t.Run("plaintext for all without --insecure", func(t *testing.T) {
		p := start(t, os.Getenv(skepBin), "manage", "-H", "0.0.0.0:0", "nodes://127.0.0.1:1")
		if err := <-p.done; err == nil || !strings.Contains(p.output(), "refusing to listen on 0.0.0.0:0 without TLS") {
			t.Errorf("%v\n%s", err, p.output())
		}
	})
}
