// Package rootshell runs scripts as root on another machine, with the system's ssh and, if necessary, sudo.
//
// A command line on the other machine consists only of fixed text. Scripts, their values and the password of sudo arrive on
// the standard input, so no process list and no log of sudo has them.
package rootshell

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/lib/words"
)

const (
	// loginTimeout includes the time in which a user answers the questions of ssh.
	loginTimeout = 5 * time.Minute
	// exitTimeout is how long ssh may take to close its streams or its shared connection.
	exitTimeout = 2 * time.Second
	// maxOutput is how many bytes are kept of the end of each output of a command.
	maxOutput = 1 << 20
	// sshFailure is the exit status for errors of ssh itself, and notFound that of a shell for a missing program.
	sshFailure = 255
	notFound   = 127
)

// Shell runs commands on one machine. They share one connection, except on Windows. It is safe for concurrent use.
type Shell struct {
	Target Target
	// Port is the port of the machine's SSH server, as that machine sees it.
	Port uint16

	controlDir string // has the socket of the shared connection
	sudo       string // begins each command; empty for root
	password   string // begins each input, with its newline; empty unless sudo asks
}

// Passwords provides the passwords of sudo. It is not safe for concurrent use.
type Passwords struct {
	// Ask asks the user. It is nil if there is no terminal.
	Ask func(Target) (string, error)
	// last is the last password that has worked. It is tried first on the next machine.
	last string
}

// Open logs in, and checks that commands can run as root. ssh may ask its own questions on the terminal.
// The caller closes the shell.
func Open(ctx context.Context, target Target, passwords *Passwords) (*Shell, error) {
	dir, err := os.MkdirTemp("", "skep")
	if err != nil {
		return nil, err
	}
	s := &Shell{Target: target, controlDir: dir}
	if err := s.logIn(ctx, passwords); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Shell) logIn(ctx context.Context, passwords *Passwords) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	output, err := s.Command(ctx, `echo "$(id -u) $SSH_CONNECTION"`, nil)
	if exitStatus(err) == sshFailure {
		return fmt.Errorf("cannot log in: %w. Check that this works: ssh %s", err, s.Target.URL())
	}
	if err != nil {
		return fmt.Errorf("cannot run a command: %w", err)
	}
	// The fields are the user's ID, and the address and port of each side.
	fields := strings.Fields(output)
	if len(fields) != 5 {
		return fmt.Errorf("the login prints %q, which would also break the docker context; let it print nothing without a terminal",
			words.Shorten(output, 200))
	}
	port, err := strconv.ParseUint(fields[4], 10, 16)
	if err != nil {
		return fmt.Errorf("the login prints %q instead of the addresses of the connection", words.Shorten(output, 200))
	}
	s.Port = uint16(port)
	if fields[0] == "0" {
		return nil
	}
	return s.findSudo(ctx, passwords)
}

// findSudo tries sudo without a password, then with that of the previous machine, and then with one that the user enters.
func (s *Shell) findSudo(ctx context.Context, passwords *Passwords) error {
	s.sudo = "sudo -n "
	_, err := s.Command(ctx, "true", nil)
	switch {
	case err == nil:
		return nil
	case exitStatus(err) == notFound:
		return errors.New("the user is not root, and the machine has no sudo; log in as root")
	case passwords.Ask == nil:
		return fmt.Errorf("sudo is refused (%w); log in as root, or use a terminal to enter the password", err)
	}
	if passwords.last != "" && s.tryPassword(ctx, passwords.last) == nil {
		return nil
	}
	password, err := passwords.Ask(s.Target)
	if err != nil {
		return err
	}
	if err := s.tryPassword(ctx, password); err != nil {
		return fmt.Errorf("sudo is refused (%w); check the password, or log in as root", err)
	}
	passwords.last = password
	return nil
}

func (s *Shell) tryPassword(ctx context.Context, password string) error {
	// With -k, sudo reads the password each time. Otherwise the command could get it as its input.
	s.sudo = "sudo -k -S -p '' "
	s.password = password + "\n"
	_, err := s.Command(ctx, "true", nil)
	return err
}

// Script runs a script of sh, and returns its output. The script gets the values as variables, and has no input.
// It runs only if it has arrived completely.
func (s *Shell) Script(ctx context.Context, script string, values map[string]string) (string, error) {
	var text strings.Builder
	text.WriteString("set -eu\nexport LC_ALL=C PATH=$PATH:/usr/sbin:/sbin\n")
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(&text, "%s=%s\n", name, words.Quote(values[name]))
	}
	fmt.Fprintf(&text, "{\n%s\n} </dev/null\n", script)
	return s.Command(ctx, "exec sh", strings.NewReader(text.String()))
}

// Command runs one line of sh, and returns its output. The line must be fixed text. input may be nil.
// If the command fails, the error has what it has written to its standard error.
func (s *Shell) Command(ctx context.Context, line string, input io.Reader) (string, error) {
	var output, messages tail
	cmd := exec.CommandContext(ctx, "ssh", s.arguments(line)...)
	cmd.Stdin = strings.NewReader(s.password)
	if input != nil {
		cmd.Stdin = io.MultiReader(cmd.Stdin, input)
	}
	cmd.Stdout = &output
	cmd.Stderr = &messages
	cmd.WaitDelay = exitTimeout // the shared connection may keep a stream open
	err := cmd.Run()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return string(output.text), nil
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case errors.Is(err, exec.ErrNotFound):
		return "", errors.New("this computer has no ssh; install OpenSSH's client")
	}
	return "", commandError{cause: err, messages: printableLines(messages.text)}
}

// Dialer returns a function that runs one line of sh, and returns its standard streams as a connection.
// The line must be fixed text.
func (s *Shell) Dialer(line string) func(ctx context.Context, _, _ string) (net.Conn, error) {
	dial := dockerhost.SSHDialer(s.Target.Host, s.arguments(line))
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil || s.password == "" {
			return conn, err
		}
		if _, err := io.WriteString(conn, s.password); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}

// Close ends the shared connection.
func (s *Shell) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), exitTimeout)
	defer cancel()
	if sharing := s.sharing(); sharing != nil {
		arguments := slices.Concat(sharing, []string{"-O", "exit"}, s.Target.arguments())
		_ = exec.CommandContext(ctx, "ssh", arguments...).Run() // an idle connection also ends by itself
	}
	_ = os.RemoveAll(s.controlDir) // it is a temporary directory
}

func (s *Shell) arguments(line string) []string {
	options := []string{"-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=10", "-T"}
	return slices.Concat(options, s.sharing(), s.Target.arguments(), []string{s.sudo + "sh -c " + words.Quote(line)})
}

// sharing returns the options with which all commands share a connection, so that ssh asks its questions once.
func (s *Shell) sharing() []string {
	if runtime.GOOS == "windows" {
		return nil
	}
	socket := strings.ReplaceAll(filepath.Join(s.controlDir, "ssh"), "%", "%%")
	return []string{"-S", socket, "-o", "ControlMaster=auto", "-o", "ControlPersist=10m"}
}

// commandError is the failure of a command, with its messages.
type commandError struct {
	cause    error
	messages string
}

func (e commandError) Error() string { return cmp.Or(e.messages, e.cause.Error()) }
func (e commandError) Unwrap() error { return e.cause }

// exitStatus returns the exit status of a failed command, or 0 for any other error.
func exitStatus(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

// printableLines removes control characters, empty lines and a final period, so that a message can be part of a sentence.
func printableLines(text []byte) string {
	var lines []string
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			lines = append(lines, words.Printable(string(line)))
		}
	}
	return strings.TrimSuffix(strings.Join(lines, "\n"), ".")
}

// tail keeps the last maxOutput bytes that are written to it.
type tail struct{ text []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-maxOutput):]
	return len(p), nil
}
