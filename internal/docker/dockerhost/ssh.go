package dockerhost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxHandshakes is how many connections ssh sets up at a time. sshd refuses some above ten.
	maxHandshakes = 4
	// exitTimeout is how long ssh may take to exit, and to say why, after its output has ended.
	exitTimeout = 2 * time.Second
	// sshFailure is the exit status for errors of ssh itself. Others are those of the remote command.
	sshFailure = 255
)

// remote is a machine whose docker command connects to the API there.
type remote struct {
	name       string // of the machine
	arguments  []string
	handshakes chan struct{} // has an element for each connection that has not received anything yet
}

// Socket paths are part of a command for a shell on the other machine.
var safePath = regexp.MustCompile(`^[\w/.@+-]+$`)

// parseRemote parses ssh://[USER@]HOST[:PORT][/SOCKET].
func parseRemote(address string) (*remote, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	if _, ok := u.User.Password(); ok {
		return nil, fmt.Errorf("the address of %s has a password, which ssh does not take: use a key", u.Hostname())
	}
	if u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("%s is not ssh://[USER@]HOST[:PORT][/SOCKET]", address)
	}
	// By default, ssh gives up after three probes without an answer.
	arguments := []string{"-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=10", "-T"}
	if user := u.User.Username(); user != "" {
		arguments = append(arguments, "-l", user)
	}
	if port := u.Port(); port != "" {
		arguments = append(arguments, "-p", port)
	}
	arguments = append(arguments, "--", u.Hostname(), "docker")
	if socket := strings.TrimSuffix(u.Path, "/"); socket != "" {
		if !safePath.MatchString(socket) {
			return nil, fmt.Errorf("%s: the path of a socket can have letters, digits and /._@+- only", address)
		}
		arguments = append(arguments, "--host", "unix://"+socket)
	}
	arguments = append(arguments, "system", "dial-stdio")
	return newRemote(u.Hostname(), arguments), nil
}

func newRemote(name string, arguments []string) *remote {
	return &remote{name: name, arguments: arguments, handshakes: make(chan struct{}, maxHandshakes)}
}

// SSHDialer returns a function that starts ssh with arguments, and returns its standard streams as a connection. name is
// the machine's name in errors.
func SSHDialer(name string, arguments []string) func(ctx context.Context, _, _ string) (net.Conn, error) {
	return newRemote(name, arguments).dial
}

// dial starts an ssh process, and returns its standard streams as a connection. Whether it can log in
// shows only when something is read.
func (r *remote) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	select {
	case r.handshakes <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c := &sshConn{remote: r, cmd: exec.Command("ssh", r.arguments...)} // the user's own address
	c.established = sync.OnceFunc(func() { <-r.handshakes })
	c.wait = sync.OnceFunc(func() { _ = c.cmd.Wait() })
	c.cmd.Stderr = &c.messages
	c.cmd.WaitDelay = exitTimeout // a shared connection that ssh leaves behind keeps the stream open
	var err error
	if c.in, err = c.cmd.StdinPipe(); err == nil {
		if c.out, err = c.cmd.StdoutPipe(); err == nil {
			err = c.cmd.Start()
		}
	}
	if err != nil {
		c.established()
		return nil, fmt.Errorf("start ssh, which connects to %s: %w", r.name, err)
	}
	return c, nil
}

// sshConn is a connection through an ssh process, which ends with it.
type sshConn struct {
	remote      *remote
	cmd         *exec.Cmd
	in          io.WriteCloser
	out         io.ReadCloser
	messages    messages
	received    atomic.Bool // something
	established func()      // call it when the handshake is over
	wait        func()      // returns when the process has ended
}

func (c *sshConn) Read(p []byte) (int, error) {
	n, err := c.out.Read(p)
	c.established()
	if n > 0 {
		c.received.Store(true)
	}
	if err != nil && (!c.received.Load() || errors.Is(err, io.EOF) && c.hasFailed()) {
		err = c.explain(err)
	}
	return n, err
}

func (c *sshConn) Write(p []byte) (int, error) {
	n, err := c.in.Write(p)
	if err != nil && !c.received.Load() {
		err = c.explain(err)
	}
	return n, err
}

// awaitExit waits for the end of ssh, and kills it after exitTimeout.
func (c *sshConn) awaitExit() {
	late := time.AfterFunc(exitTimeout, func() { _ = c.cmd.Process.Kill() })
	defer late.Stop()
	c.wait()
}

// hasFailed waits for the end of ssh, and reports whether it has lost its connection. Its output ends then as if it
// were complete.
func (c *sshConn) hasFailed() bool {
	c.awaitExit()
	return c.cmd.ProcessState.ExitCode() == sshFailure
}

// explain waits for the end of ssh, and returns what it has said instead of err.
func (c *sshConn) explain(err error) error {
	c.awaitExit()
	if said := c.messages.String(); said != "" && !errors.Is(err, os.ErrClosed) {
		return fmt.Errorf("ssh to %s has ended: %s", c.remote.name, said)
	}
	return err
}

// CloseWrite ends the input of the other side, whose output can still be read.
func (c *sshConn) CloseWrite() error { return c.in.Close() }

// Close ends the process.
func (c *sshConn) Close() error {
	c.established()
	_ = c.cmd.Process.Kill()
	c.wait()
	return nil
}

func (c *sshConn) LocalAddr() net.Addr  { return sshAddr("local") }
func (c *sshConn) RemoteAddr() net.Addr { return sshAddr(c.remote.name) }

// Pipes have no deadlines on all systems, and HTTP clients need none.

func (c *sshConn) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (c *sshConn) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (c *sshConn) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }

type sshAddr string

func (sshAddr) Network() string  { return "ssh" }
func (a sshAddr) String() string { return string(a) }

// messages keeps the end of what ssh writes to its standard error.
type messages struct {
	mu   sync.Mutex
	text []byte // guarded by mu
}

const maxMessages = 2 << 10 // bytes

func (m *messages) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.text = append(m.text, p...)
	m.text = m.text[max(0, len(m.text)-maxMessages):]
	return len(p), nil
}

func (m *messages) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return string(bytes.Join(bytes.Fields(m.text), []byte(" ")))
}
