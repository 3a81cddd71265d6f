//go:build linux

package service_test

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// monotonic returns the time of the clock that sd_notify(3) uses, in microseconds.
func monotonic(t *testing.T) int64 {
	t.Helper()
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		t.Fatal(err)
	}
	return now.Nano() / 1000
}

// activated starts skep through socket activation: it runs when a client connects to one of the
// sockets.
func activated(t *testing.T, sockets, names []string, args ...string) *process {
	t.Helper()
	line := []string{tool(t, "systemd-socket-activate"), "-E", "NOTIFY_SOCKET", "-E", "PATH"}
	for _, s := range sockets {
		line = append(line, "-l", s)
	}
	if names != nil {
		line = append(line, "--fdname="+strings.Join(names, ":"))
	}
	p := start(t, append(line, manageLine(t, args...)...)...)
	for until := time.Now().Add(waitTimeout); strings.Count(p.output(), "Listening on") < len(sockets); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("the sockets are not open:\n%s", p.output())
		}
	}
	return p
}

func TestSystemd_socketActivation(t *testing.T) {
	unixSocket, tcp := filepath.Join(shortDir(t), "skep.sock"), freePort(t)
	p := activated(t, []string{unixSocket, tcp}, nil, "-H", "fd://", "nodes://"+engine(t, nil))
	local, remote := dockerCLI(t, "unix://"+unixSocket), dockerCLI(t, "tcp://"+tcp)
	// The first client triggers the start and waits for it.
	local.wantOutput("skep", "version")
	p.waitForNotify("READY=1")
	local.awaitEngine()
	remote.wantOutput("sim-c1", "ps", "-a")
	local.wantOutput("", "run", "-d", "--name", "web", "--network", "none", "busybox")
	remote.wantOutput("web", "ps", "-a", "--filter", "name=web")
	p.reload()
	remote.wantOutput("web", "ps", "-a", "--filter", "name=web")
	p.stop()
	if _, err := os.Lstat(unixSocket); err != nil {
		t.Errorf("systemd's socket is gone with skep, and its clients cannot wait for the next one: %v", err)
	}
}

func TestSystemd_oneSocketByItsName(t *testing.T) {
	dir := shortDir(t)
	ours, others := filepath.Join(dir, "ours.sock"), filepath.Join(dir, "others.sock")
	p := activated(t, []string{others, ours}, []string{"others", "ours"}, "-H", "fd://ours", "nodes://"+engine(t, nil))
	docker := dockerCLI(t, "unix://"+ours)
	docker.wantOutput("skep", "version")
	p.waitForNotify("READY=1")
	docker.awaitEngine()
	p.stop()
	if said := p.output(); strings.Count(said, "msg=listening") != 1 {
		t.Errorf("it listens on additional sockets:\n%s", said)
	}
}

// Sockets from systemd are subject to the same rules as skep's own.
func TestSystemd_aPublicSocketRequiresTLS(t *testing.T) {
	_, port, _ := strings.Cut(freePort(t), ":")
	p := activated(t, []string{"0.0.0.0:" + port}, nil, "-H", "fd://", "nodes://"+engine(t, nil))
	resp, err := (&http.Client{Timeout: waitTimeout}).Get("http://127.0.0.1:" + port + "/_ping")
	if err == nil {
		resp.Body.Close()
		t.Errorf("it answers: %s", resp.Status)
	}
	select {
	case err := <-p.done:
		if err == nil || !strings.Contains(p.output(), "refusing to listen on") {
			t.Errorf("%v\n%s", err, p.output())
		}
	case <-time.After(waitTimeout):
		t.Errorf("it goes on\n%s", p.output())
	}
}

// socket returns a listening socket and its address. The test takes the role of systemd.
func socket(t *testing.T) (*os.File, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, l.Addr().String()
}

// handOver starts skep with that socket.
func handOver(t *testing.T, f *os.File, args ...string) *process {
	t.Helper()
	// LISTEN_PID must be the pid of skep, which only a shell knows before it executes skep.
	line := append([]string{"/bin/sh", "-c", `LISTEN_PID=$$ exec "$0" "$@"`}, manageLine(t, args...)...)
	p := program{args: line, env: []string{"LISTEN_FDS=1", "LISTEN_FDNAMES=skep"}, files: []*os.File{f}}.start(t)
	p.waitForNotify("READY=1")
	return p
}

// The socket belongs to systemd: clients that connect during a restart are served by the next
// process.
func TestSystemd_clientsWaitWhileSkepRestarts(t *testing.T) {
	f, addr := socket(t)
	engine := engine(t, nil)
	run := func() *process { return handOver(t, f, "-H", "fd://", "nodes://"+engine) }
	run().stop()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatalf("between two skeps: %v", err)
	}
	defer conn.Close()
	p := run()
	if err := ping(conn); err != nil {
		t.Error(err)
	}
	p.stop()
}

func TestSystemd_withAllFlagsInAFile(t *testing.T) {
	f, addr := socket(t)
	dir := shortDir(t)
	watch, file := filepath.Join(dir, "m"), filepath.Join(dir, "skep.json")
	config := `{"host": ["fd://skep"], "metrics-addr": "unix://` + watch + `", "discovery": "nodes://127.0.0.1:1", "experimental": true}`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	p := handOver(t, f, "--config", file)
	if got := get(t, "tcp", addr, "/_ping"); got != "OK" {
		t.Errorf("%q", got)
	}
	if got := get(t, "tcp", addr, "/info"); !strings.Contains(got, `"ExperimentalBuild":true`) {
		t.Errorf("info: %s", got)
	}
	counted := get(t, "unix", watch, "/metrics")
	for _, line := range []string{`skep_requests_total{code="200",method="GET",route="/_ping"} 1`, `skep_engines{state="Pending"} 1`} {
		if !strings.Contains(counted, "\n"+line+"\n") {
			t.Errorf("there is no %s in\n%s", line, counted)
		}
	}
	p.reload()
	p.stop()
}

func TestSystemd_failsWithoutTheConfiguredSockets(t *testing.T) {
	p := start(t, manageLine(t, "-H", "fd://", "nodes://127.0.0.1:1")...)
	if err := <-p.done; err == nil || !strings.Contains(p.output(), "no sockets were handed over: start skep by a systemd socket unit") {
		t.Errorf("%v\n%s", err, p.output())
	}
}

func TestUnits_passSystemdAnalyze(t *testing.T) {
	analyze := tool(t, "systemd-analyze")
	dir := t.TempDir()
	units := []string{
		"skep.service", "skep.socket", "skep-daemon.service", "skep-daemon.socket",
		"skep-backup.service", "skep-backup.timer",
	}
	for _, name := range units {
		text, err := os.ReadFile(filepath.Join("..", "..", "packaging", "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		// systemd-analyze checks that the program exists.
		installed := strings.ReplaceAll(string(text), "/usr/bin/skep ", os.Getenv(skepBin)+" ")
		if err := os.WriteFile(filepath.Join(dir, name), []byte(installed), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range units {
		out, err := exec.Command(analyze, "verify", "--man=no", filepath.Join(dir, name)).CombinedOutput()
		if err != nil || strings.Contains(string(out), dir) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
	// The exposure level of systemd-analyze security, from 0 to 100. The daemon creates
	// networks and copies volumes, and therefore needs many capabilities.
	for name, most := range map[string]string{"skep.service": "25", "skep-daemon.service": "52"} {
		out, err := exec.Command(analyze, "security", "--offline=yes", "--threshold="+most, filepath.Join(dir, name)).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
