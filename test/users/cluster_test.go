//go:build linux

package users_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/users/usertest"
)

const (
	image = "tiny:1"
	// waitTimeout is how long a test waits for something that must happen. It detects hangs and does not
	// measure speed.
	waitTimeout = time.Minute
	// accountSocket is in the /run of each machine.
	accountSocket = "/run/skep-users.sock"
)

// TestMain configures skep to start services from images that are in no registry.
func TestMain(m *testing.M) {
	if err := os.Setenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// swarm is two managers that serve users.
type swarm struct {
	lab    *lab.Lab
	exe    string
	dir    string // its path is short enough for unix sockets
	cli    labtest.CLI
	n1, n2 *node
}

type node struct {
	lab.Machine
	admin    usertest.Admin
	daemon   *labtest.Process
	stateDir string
}

func newSwarm(t *testing.T) *swarm {
	t.Helper()
	labtest.Skip(t)
	clis := labtest.CLIs()
	if len(clis) == 0 {
		t.Fatal("there is no docker command line in PATH")
	}
	s := &swarm{exe: labtest.Binary(t), cli: clis[0]}
	s.lab = labtest.Up(t, lab.Config{
		Exe: programs.LabHelper(t), Images: []string{programs.TinyImage(t, image)}, DockerdFlags: labtest.NoFirewall(),
	}, 2)
	s.dir = filepath.Join(s.lab.Dir(), "skep")
	must(t, os.Mkdir(s.dir, 0o700))
	s.n1, s.n2 = s.newNode(t, s.lab.Machines()[0]), s.newNode(t, s.lab.Machines()[1])
	s.docker(t, s.n1, "swarm", "init", "--advertise-addr", s.n1.Addr.String())
	token := s.docker(t, s.n1, "swarm", "join-token", "-q", "manager")
	s.docker(t, s.n2, "swarm", "join", "--advertise-addr", s.n2.Addr.String(), "--token", token, s.n1.Addr.String())
	eventually(t, func() error { return labtest.Get(s.n2.admin.Host, "/nodes/n2", nil) })
	return s
}

func (s *swarm) newNode(t *testing.T, m lab.Machine) *node {
	t.Helper()
	base := filepath.Join(s.dir, m.Name)
	n := &node{Machine: m, stateDir: base}
	n.admin = usertest.Admin{Lab: s.lab, Exe: s.exe, CLI: s.cli, Host: "unix://" + base + ".sock"}
	n.daemon = &labtest.Process{Lab: s.lab, In: m.Name, Exe: s.exe, Log: base + ".log", Args: []string{
		"daemon", "--state-dir", base, "-H", n.admin.Host, usertest.ListenFlag, "--user-socket", accountSocket,
	}}
	t.Cleanup(func() {
		n.daemon.Stop(t)
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", n.Name, n.daemon.Tail(3000))
		}
	})
	n.start(t)
	return n
}

func (n *node) start(t *testing.T) {
	t.Helper()
	n.daemon.Start(t)
	eventually(t, func() error { return labtest.Get(n.admin.Host, "/_ping", nil) })
}

// user runs a subcommand of skep user at the node.
func (n *node) user(t *testing.T, args ...string) string {
	t.Helper()
	out, err := n.admin.User(args...)
	must(t, err)
	return out
}

// get lists the services as a user at the node.
func (n *node) get(u *usertest.User) error {
	resp, err := u.HTTP.Get("https://" + n.Addr.String() + ":2376/services")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}

func (s *swarm) docker(t *testing.T, n *node, args ...string) string {
	t.Helper()
	out, err := s.cli.Output(n.admin.Host, s.dir, args...)
	must(t, err)
	return out
}

// inMachine runs a program in a machine. The error has its output.
func (s *swarm) inMachine(n *node, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	out, err := s.lab.Command(ctx, n.Name, program, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// stream is a docker command that runs until its connection ends.
type stream struct {
	args  []string
	ended chan struct{}
}

// follow starts a docker command with an open input, and waits for its first line.
func (s *swarm) follow(t *testing.T, u *usertest.User, args ...string) *stream {
	t.Helper()
	cmd := u.Command(t.Context(), s.cli.Path, args...)
	_, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	var complaint strings.Builder
	cmd.Stderr = &complaint
	must(t, cmd.Start())
	st, first := &stream{args, make(chan struct{})}, make(chan error, 1)
	go func() {
		defer close(st.ended)
		_, err := bufio.NewReader(out).ReadString('\n')
		first <- err
		_, _ = io.Copy(io.Discard, out)
		_ = cmd.Wait() // a closed connection may or may not be an error
	}()
	t.Cleanup(func() { <-st.ended })
	select {
	case err := <-first:
		if err != nil {
			<-st.ended
			t.Fatalf("docker %v has ended without output: %s", args, &complaint)
		}
	case <-time.After(waitTimeout):
		t.Fatalf("docker %v prints nothing", args)
	}
	return st
}

func (st *stream) mustRun(t *testing.T) {
	t.Helper()
	select {
	case <-st.ended:
		t.Fatalf("docker %v has ended", st.args)
	default:
	}
}

func (st *stream) mustEnd(t *testing.T) {
	t.Helper()
	select {
	case <-st.ended:
	case <-time.After(waitTimeout):
		t.Fatalf("docker %v still runs", st.args)
	}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, check)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustFail(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}
