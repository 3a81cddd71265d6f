//go:build linux

package clienttest

import (
	"archive/tar"
	"bufio"
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
)

// Timeout limits each command. It detects hangs and does not measure speed.
const Timeout = 2 * time.Minute

// Client runs commands against one manager.
type Client struct {
	Lab *lab.Lab
	Exe string // skep
	// Command returns a command in the lab's LAN, with an environment that selects the manager.
	Command func(ctx context.Context, program string, args ...string) *exec.Cmd
}

// New returns a client for host, which has the form of DOCKER_HOST. env has more variables for its commands.
func New(tb testing.TB, l *lab.Lab, exe, host string, env ...string) Client {
	env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + tb.TempDir(), "DOCKER_HOST=" + host}, env...)
	if dir := os.Getenv("GOCOVERDIR"); dir != "" {
		env = append(env, "GOCOVERDIR="+dir)
	}
	return Client{Lab: l, Exe: exe, Command: func(ctx context.Context, program string, args ...string) *exec.Cmd {
		cmd := l.Command(ctx, lab.Hub, program, args...)
		cmd.Env = env
		return cmd
	}}
}

// Docker returns a docker command that has not started.
func (c Client) Docker(tb testing.TB, args ...string) *Command { return c.command(tb, "docker", args) }

// Skep returns a skep command that has not started.
func (c Client) Skep(tb testing.TB, args ...string) *Command { return c.command(tb, c.Exe, args) }

func (c Client) command(tb testing.TB, program string, args []string) *Command {
	ctx, cancel := context.WithTimeout(tb.Context(), Timeout)
	tb.Cleanup(cancel)
	cmd := c.Command(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	return &Command{tb: tb, cmd: cmd, name: path.Base(program) + " " + strings.Join(args, " ")}
}

// WantForwarded runs skep forward to the HTTP server of a service, and checks that a response contains want.
func (c Client) WantForwarded(tb testing.TB, service, port, want string) {
	tb.Helper()
	forward := c.Skep(tb, "forward", service, "0:"+port).Start()
	conn, err := c.Lab.Dial(tb.Context(), netip.MustParseAddrPort(forward.Await(`127\.0\.0\.1:\d+`)))
	if err != nil {
		tb.Fatalf("%v\n%s", err, forward.Stop())
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(Timeout))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	got, err := io.ReadAll(conn)
	if output := forward.Stop(); err != nil || !strings.Contains(string(got), want) {
		tb.Fatalf("the response is %q, want %q: %v\n%s", got, want, err, output)
	}
}

// Command is a command of a client. Its methods fail the test if the command fails.
type Command struct {
	tb   testing.TB
	cmd  *exec.Cmd
	name string
}

// Input sets the standard input.
func (c *Command) Input(text string) *Command {
	c.cmd.Stdin = strings.NewReader(text)
	return c
}

// Output runs the command and returns its standard output.
func (c *Command) Output() string {
	c.tb.Helper()
	var stderr strings.Builder
	c.cmd.Stderr = &stderr
	out, err := c.cmd.Output()
	if err != nil {
		c.tb.Fatalf("%s: %v\n%s%s", c.name, err, out, &stderr)
	}
	return string(out)
}

// Want runs the command, and checks that its standard output matches a regular expression.
func (c *Command) Want(pattern string) {
	c.tb.Helper()
	if out := c.Output(); !regexp.MustCompile(pattern).MatchString(out) {
		c.tb.Fatalf("%s: want %q in:\n%s", c.name, pattern, out)
	}
}

// WantFile runs the command, and checks that its standard output is a tar archive with this file.
func (c *Command) WantFile(name, want string) {
	c.tb.Helper()
	archive := tar.NewReader(strings.NewReader(c.Output()))
	for {
		header, err := archive.Next()
		if err != nil {
			c.tb.Fatalf("%s: the archive has no file %s: %v", c.name, name, err)
		}
		if path.Clean(header.Name) == name {
			break
		}
	}
	if got, err := io.ReadAll(archive); err != nil || string(got) != want {
		c.tb.Fatalf("%s: %s has %q, want %q: %v", c.name, name, got, want, err)
	}
}

// Running is a command that runs until Stop or the end of the test.
type Running struct {
	// Stop ends the command, and returns all that it has printed.
	Stop func() string

	command *Command
	lines   *bufio.Scanner
}

// Start starts a command that does not end by itself.
func (c *Command) Start() *Running {
	c.tb.Helper()
	out, err := c.cmd.StdoutPipe()
	if err == nil {
		c.cmd.Stderr = c.cmd.Stdout
		err = c.cmd.Start()
	}
	if err != nil {
		c.tb.Fatalf("%s: %v", c.name, err)
	}
	var printed strings.Builder
	stop := sync.OnceValue(func() string {
		_ = c.cmd.Cancel() // it may have ended
		_, _ = io.Copy(&printed, out)
		_ = c.cmd.Wait() // the signal may count as an error
		return printed.String()
	})
	c.tb.Cleanup(func() { stop() })
	return &Running{Stop: stop, command: c, lines: bufio.NewScanner(io.TeeReader(out, &printed))}
}

// Await reads both outputs up to the next line that matches a regular expression, and returns the match.
func (r *Running) Await(pattern string) string {
	r.command.tb.Helper()
	wanted := regexp.MustCompile(pattern)
	for r.lines.Scan() {
		if match := wanted.FindString(r.lines.Text()); match != "" {
			return match
		}
	}
	r.command.tb.Fatalf("%s has ended without %q:\n%s", r.command.name, pattern, r.Stop())
	return ""
}

// Archive returns a tar archive with one file.
func Archive(tb testing.TB, name, content string) string {
	tb.Helper()
	var out strings.Builder
	archive := tar.NewWriter(&out)
	err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))})
	if err == nil {
		fmt.Fprint(archive, content) // Close returns the error
		err = archive.Close()
	}
	if err != nil {
		tb.Fatal(err)
	}
	return out.String()
}
