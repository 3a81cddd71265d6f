//go:build linux

package swarm_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

// commandTimeout is the time limit of one command.
const commandTimeout = 5 * time.Minute

// result is the outcome of a command. Leading and trailing white space of its
// output is removed.
type result struct {
	line     string
	out, err string
	code     int
	took     time.Duration
}

// docker runs the first configured docker command line against a node.
func (n *node) docker(args ...string) result { return n.dockerWith(n.cluster.clis[0], "", args...) }

// engine runs a command against the node's own engine, bypassing skep.
func (n *node) engine(args ...string) result {
	return n.docker(append([]string{"-H", "unix://" + n.socket}, args...)...)
}

func (n *node) dockerWith(cli labtest.CLI, stdin string, args ...string) result {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	began := time.Now()
	out, complaint, err := labtest.RunDocker(func() *exec.Cmd {
		cmd := n.command(ctx, cli, args...)
		cmd.Stdin = strings.NewReader(stdin)
		return cmd
	})
	r := result{
		line: fmt.Sprintf("%s$ docker %s", n.name, strings.Join(args, " ")), took: time.Since(began),
		out: strings.TrimSpace(out), err: strings.TrimSpace(complaint),
	}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		r.code = exit.ExitCode()
	case err != nil:
		r.code, r.err = -1, err.Error()
	}
	return r
}

func (n *node) command(ctx context.Context, cli labtest.CLI, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cli.Path, args...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + n.cluster.Dir, "LANG=C.UTF-8",
		"DOCKER_HOST=" + n.host, "DOCKER_CONFIG=" + n.cluster.Dir + "/config", "DOCKER_CLI_HINTS=false",
		"GOMAXPROCS=1", // reduces the CPU time of each command by a third
	}
	cmd.WaitDelay = 2 * time.Second
	return cmd
}

// runningCommand is a docker command that runs until the test ends.
type runningCommand struct {
	line  string
	lines chan string // closed when the command has ended
}

func (n *node) follow(t *testing.T, cli labtest.CLI, args ...string) *runningCommand {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := n.command(ctx, cli, args...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	f := &runningCommand{line: strings.Join(args, " "), lines: make(chan string)}
	t.Cleanup(func() {
		cancel()
		for range f.lines {
		}
		_ = cmd.Wait() // the error is that it was killed
	})
	go func() {
		defer close(f.lines)
		for text := bufio.NewScanner(out); text.Scan(); {
			f.lines <- text.Text()
		}
	}()
	return f
}

// next returns the next line of output.
func (f *runningCommand) next(t *testing.T) string {
	t.Helper()
	select {
	case line, more := <-f.lines:
		if !more {
			t.Fatalf("docker %s has ended", f.line)
		}
		return line
	case <-time.After(waitTimeout):
		t.Fatalf("docker %s printed no further line", f.line)
		return ""
	}
}

func (r result) String() string {
	return fmt.Sprintf("%s\n[status %d after %s]\nstdout: %s\nstderr: %s", r.line, r.code, r.took.Round(time.Millisecond), r.out, r.err)
}

// asError returns an error if the command failed.
func (r result) asError() error {
	if r.code != 0 {
		return errors.New(r.String())
	}
	return nil
}

// ok fails the test if the command failed, and returns its output.
func (r result) ok(t *testing.T) string {
	t.Helper()
	if r.code != 0 {
		t.Fatal(r)
	}
	return r.out
}

// wantOutput fails the test if the command failed or if its output lacks one of the
// given texts.
func (r result) wantOutput(t *testing.T, want ...string) result {
	t.Helper()
	r.ok(t)
	for _, w := range want {
		if !strings.Contains(r.out, w) {
			t.Errorf("%q is not in\n%s", w, r)
		}
	}
	return r
}

// wantError fails the test unless the command failed with the given text in its
// error output.
func (r result) wantError(t *testing.T, want string) {
	t.Helper()
	if r.code == 0 || !strings.Contains(r.err, want) {
		t.Errorf("want an error with %q:\n%s", want, r)
	}
}

// members returns the state of all nodes in the words of `docker node ls`, as "STATUS AVAILABILITY
// MANAGER" by host name.
func (n *node) members() (map[string]string, error) {
	var nodes []struct {
		Description   struct{ Hostname string }
		Spec          struct{ Availability string }
		Status        struct{ State string }
		ManagerStatus *struct {
			Leader       bool
			Reachability string
		}
	}
	if err := labtest.Get(n.host, "/nodes", &nodes); err != nil {
		return nil, err
	}
	capital := func(word string) string { return strings.ToUpper(word[:1]) + word[1:] }
	rows := map[string]string{}
	for _, one := range nodes {
		row := capital(one.Status.State) + " " + capital(one.Spec.Availability)
		switch m := one.ManagerStatus; {
		case m == nil:
		case m.Leader:
			row += " Leader"
		default:
			row += " " + capital(m.Reachability)
		}
		rows[one.Description.Hostname] = row
	}
	return rows, nil
}

// waitForMembers waits until the swarm has exactly these nodes. "manager" matches
// both "Leader" and "Reachable".
func (n *node) waitForMembers(t *testing.T, want map[string]string) {
	t.Helper()
	eventually(t, func() error {
		rows, err := n.members()
		if err != nil {
			return err
		}
		same := len(rows) == len(want)
		for name, row := range rows {
			if strings.HasSuffix(want[name], " manager") {
				row = strings.NewReplacer("Leader", "manager", "Reachable", "manager").Replace(row)
			}
			same = same && row == want[name]
		}
		if !same {
			return fmt.Errorf("the nodes according to %s: %v, want %v", n.name, rows, want)
		}
		return nil
	})
}
