//go:build unix

package dockerhost

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// installSSH puts a program in the place of ssh that runs a line of shell.
func installSSH(t *testing.T, line string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\n"+line+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestConnect_ssh(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, "docker.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			echo(w)
			return
		}
		w.Header().Set("Api-Version", "1.44")
		fmt.Fprint(w, "OK")
	}))
	server.Listener = l
	server.Start()
	defer server.Close()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	installSSH(t, fmt.Sprintf(`echo "$*" >>%s/arguments; echo Welcome to n1 >&2; %s=%s exec %s`, dir, sshSocket, socket, self))
	t.Setenv("HTTP_PROXY", "http://127.0.0.1:1") // must not matter

	e, err := newHome(t).find(Options{Host: "ssh://root@n1:2222/run/skep.sock"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := ping(t, e); err != nil {
		t.Fatal(err)
	}
	arguments, err := os.ReadFile(filepath.Join(dir, "arguments"))
	if want := "-o ConnectTimeout=30 -o ServerAliveInterval=10 -T -l root -p 2222 -- n1 docker --host unix:///run/skep.sock system dial-stdio\n"; err != nil || string(arguments) != want {
		t.Errorf("ssh was called with %q (%v)", arguments, err)
	}

	api, err := e.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	conn, err := api.DialHijack(t.Context(), "/attach", "tcp", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "typed"); err != nil {
		t.Fatal(err)
	}
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(conn); err != nil || string(text) != "typed" {
		t.Errorf("a stream returned %q, %v", text, err)
	}
}

// echo returns what the client sends until it closes its side.
func echo(w http.ResponseWriter) {
	conn, stream, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	_, _ = io.Copy(conn, stream)
}

func TestConnect_saysWhySSHFails(t *testing.T) {
	installSSH(t, `cat >/dev/null & echo "root@n1: Permission denied (publickey)." >&2; exit 255`)
	e, err := newHome(t).find(Options{Host: "ssh://root@n1"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := ping(t, e); err == nil || !strings.Contains(err.Error(), "ssh to n1 has ended: root@n1: Permission denied (publickey).") {
		t.Errorf("got error %v", err)
	}
}

func TestConnect_saysThatSSHHasLostItsConnection(t *testing.T) {
	installSSH(t, `printf part; echo "Connection to n1 closed by remote host." >&2; exit 255`)
	r, err := parseRemote("ssh://n1")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := r.dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const want = "ssh to n1 has ended: Connection to n1 closed by remote host."
	if text, err := io.ReadAll(conn); string(text) != "part" || err == nil || err.Error() != want {
		t.Errorf("got %q and the error %v, want %q", text, err, want)
	}
}

func TestConnect_refusesAddressesThatSSHWouldMisread(t *testing.T) {
	for address, want := range map[string]string{
		"ssh://root:secret@n1":         "use a key",
		"ssh://n1/run/x.sock;reboot":   "letters",
		"ssh://n1/$(reboot)":           "letters",
		"ssh://n1?command=x":           "is not ssh://",
		"ssh:///run/docker.sock":       "is not ssh://",
		"ssh://n1/run/docker.sock#yes": "is not ssh://",
	} {
		if _, err := (&Endpoint{Host: address}).Connect(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got error %v", address, err)
		}
	}
	r, err := parseRemote("ssh://-oProxyCommand=reboot")
	if err == nil && strings.Join(r.arguments[5:7], " ") != "-- -oProxyCommand=reboot" {
		t.Errorf("a host became an option: %q", r.arguments)
	}
}
