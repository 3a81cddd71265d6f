//go:build linux

package service_test

import (
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// skep runs a skep command and returns its output.
func skep(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(os.Getenv(skepBin), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("skep %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// await waits until ok returns true.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for until := time.Now().Add(waitTimeout); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

// background starts a skep command that keeps running.
func background(t *testing.T, args ...string) *process {
	t.Helper()
	return start(t, append([]string{os.Getenv(skepBin)}, args...)...)
}

func (p *process) waitForLog(text string) {
	p.t.Helper()
	await(p.t, text, func() bool { return strings.Contains(p.output(), text) })
}

func TestHub_withItsClientsOverTLS(t *testing.T) {
	former, next := newAuthority(t, "former CA"), newAuthority(t, "next CA")
	files, addr := former.identity(t, "hub"), freePort(t)
	hub := background(t, "hub", "--listen", addr, "--data", filepath.Join(t.TempDir(), "hub.db"),
		"--tlscert", files.file("cert.pem"), "--tlskey", files.file("key.pem"))
	hub.waitForLog("the hub is ready")
	trust := "token.cacertfile=" + files.file("ca.pem")
	token := strings.TrimSpace(skep(t, "create", "--hub", "https://"+addr, "--discovery-opt", trust))
	at := "token://" + addr + "/" + token

	engine := engine(t, nil)
	join := background(t, "join", "--advertise", engine, "--heartbeat", "1s", "--ttl", "1h", "--discovery-opt", trust, at)
	await(t, "the engine is listed", func() bool { return skep(t, "list", "--discovery-opt", trust, at) == engine+"\n" })
	socket := filepath.Join(shortDir(t), "s")
	p := manage(t, "-H", "unix://"+socket, "--heartbeat", "1s", "--discovery-opt", trust, at)
	docker := dockerCLI(t, "unix://"+socket)
	docker.awaitEngine()

	// The hub's certificate is renewed by another CA. Clients read their CA at startup, so
	// these two must reject it from now on.
	renewed := next.identity(t, "hub, renewed")
	files.renewFrom(renewed)
	hub.signal(syscall.SIGHUP)
	await(t, "the new certificate is shown", func() bool {
		conn, err := tls.Dial("tcp", addr, renewed.client())
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	if got := skep(t, "list", "--discovery-opt", trust, at); got != engine+"\n" {
		t.Errorf("after the reload: %q", got)
	}
	join.waitForLog("Registration failed; retrying")
	docker.wantOutput("sim-c1", "ps") // known engines stay

	p.stop()
	join.signal(syscall.SIGTERM)
	join.waitForExit()
	hub.signal(syscall.SIGTERM)
	hub.waitForExit()
}

// With --tlsverify, a token lets its holder list an address, but not add an engine.
func TestHub_aTokenAddsNoEngineWithoutACertificate(t *testing.T) {
	addr := freePort(t)
	background(t, "hub", "--listen", addr, "--data", filepath.Join(t.TempDir(), "hub.db")).waitForLog("the hub is ready")
	at := "token://" + addr + "/" + strings.TrimSpace(skep(t, "create", "--hub", "http://"+addr))
	stranger := newAuthority(t, "other CA").identity(t, "engine")
	listed := engineTLS(t, &tls.Config{Certificates: stranger.client().Certificates})
	background(t, "join", "--advertise", listed, "--ttl", "1h", at)

	ours, api := newAuthority(t, "our CA"), freePort(t)
	manage(t, append(ours.identity(t, "manager").flags(), "-H", api, "--heartbeat", "1s", at)...)
	docker := ours.identity(t, "client").docker(api)
	var info string
	await(t, "the manager has tried the engine", func() bool {
		info, _ = docker.run("info", "--format", "{{.Containers}} {{.SystemStatus}}")
		return strings.Contains(info, "certificate") || strings.Contains(info, "Healthy")
	})
	if !strings.HasPrefix(info, "0 ") || !strings.Contains(info, "Pending") {
		t.Errorf("the manager uses the engine: %s", info)
	}
}

func TestHub_ignoresSIGHUPWithoutTLS(t *testing.T) {
	addr := freePort(t)
	hub := background(t, "hub", "--listen", addr, "--data", filepath.Join(t.TempDir(), "hub.db"))
	hub.waitForLog("the hub is ready")
	hub.signal(syscall.SIGHUP)
	token := strings.TrimSpace(skep(t, "create", "--hub", "http://"+addr))
	at := "token://" + addr + "/" + token

	join := background(t, "join", "--advertise", "10.0.0.1:2375", "--ttl", "1h", at)
	await(t, "the engine is listed", func() bool { return skep(t, "list", at) == "10.0.0.1:2375\n" })
	join.signal(syscall.SIGTERM)
	join.waitForExit()
	if got := skep(t, "list", at); got != "" {
		t.Errorf("an engine that has left is still listed: %q", got)
	}
	hub.signal(syscall.SIGTERM)
	hub.waitForExit()
}
