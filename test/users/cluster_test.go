//go:build linux

package users_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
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

// swarm is two managers that serve users.
type swarm struct {
	*harness.Swarm
	n1, n2 *node
}

type node struct {
	*harness.Node
	admin usertest.Admin
}

func newSwarm(t *testing.T) *swarm {
	t.Helper()
	s := &swarm{Swarm: harness.Machines(t, harness.TinyLab(t, image), 2)}
	s.AddFlags(usertest.ListenFlag, "--user-socket", accountSocket)
	must(t, s.Form(t.Context(), 2))
	s.n1, s.n2 = s.newNode(s.Nodes[0]), s.newNode(s.Nodes[1])
	eventually(t, func() error { return labtest.Get(s.n2.DaemonHost, "/nodes/n2", nil) })
	return s
}

func (s *swarm) newNode(n *harness.Node) *node {
	return &node{Node: n, admin: usertest.Admin{Lab: s.Lab, Exe: s.Exe, CLI: s.CLI, Host: n.DaemonHost}}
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
	return s.DockerAt(t, n.DaemonHost, args...)
}

// inMachine runs a program in a machine. The error has its output.
func (s *swarm) inMachine(n *node, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	out, err := s.Lab.Command(ctx, n.Name, program, args...).CombinedOutput()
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
	cmd := u.Command(t.Context(), s.CLI.Path, args...)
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
