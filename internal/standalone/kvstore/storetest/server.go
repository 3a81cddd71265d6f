//go:build linux

package storetest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
)

const (
	startTimeout    = 60 * time.Second
	pauseTimeout    = 10 * time.Second
	exchangeTimeout = 2 * time.Second
	pollInterval    = 50 * time.Millisecond
	// tailSize is how much of a program's output is shown, in bytes.
	tailSize = 4000
)

// Server is a store process started by a test. It must only be used by one goroutine.
type Server struct {
	Name    string
	Address string // host:port for clients

	args  []string
	data  string // data directory
	log   string // file with its output
	ready func(ctx context.Context) error

	calls chan func() // functions for the thread that starts it; closed when the test ends
	cmd   *exec.Cmd   // nil while it is not running
}

// bindToTest makes the server end with the test. Linux kills the process when the thread that
// started it ends, and other packages may end threads: it therefore gets a dedicated thread.
func (s *Server) bindToTest(t *testing.T) {
	calls, ended := make(chan func()), make(chan struct{})
	s.calls = calls
	go func() {
		defer close(ended)
		runtime.LockOSThread()
		// If this thread ended here, it would also kill processes that other tests started on it
		// before it was locked.
		defer runtime.UnlockOSThread()
		for call := range calls {
			call()
		}
	}()
	t.Cleanup(func() {
		s.Kill()
		close(calls)
		<-ended
	})
}

// Start starts the server, also after Kill, and waits until it is ready.
func (s *Server) Start(t *testing.T) {
	t.Helper()
	s.startProcess(t)
	s.await(t)
}

// startProcess does not wait until the server is ready, because members of a cluster wait for each
// other.
func (s *Server) startProcess(t *testing.T) {
	t.Helper()
	// A file and not a pipe, which would need a goroutine.
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(s.args[0], s.args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error, 1)
	s.calls <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v", s.Name, err)
	}
	s.cmd = cmd
}

func (s *Server) await(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	for {
		err := s.ready(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			text, _ := os.ReadFile(s.log)
			t.Fatalf("timed out waiting for %s: %v\n%s", s.Name, err, text[max(0, len(text)-tailSize):])
		}
		time.Sleep(pollInterval)
	}
}

// Kill ends the process without a graceful shutdown.
func (s *Server) Kill() {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Kill()
	_ = s.cmd.Wait()
	s.cmd = nil
}

// Restart kills the server and starts it with the same data.
func (s *Server) Restart(t *testing.T) {
	t.Helper()
	s.Kill()
	s.Start(t)
}

// Wipe restarts the server without its data.
func (s *Server) Wipe(t *testing.T) {
	t.Helper()
	s.Kill()
	if err := os.RemoveAll(s.data); err != nil {
		t.Fatal(err)
	}
	s.Start(t)
}

// Pause suspends all threads until Resume, like a machine that is swapping heavily.
func (s *Server) Pause(t *testing.T) {
	t.Helper()
	Pause(t, s.cmd.Process)
}

// Resume continues after Pause.
func (s *Server) Resume(t *testing.T) {
	t.Helper()
	if err := s.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatalf("resume %s: %v", s.Name, err)
	}
}

// Pause suspends a process and waits until all of its threads have stopped, because some still
// respond meanwhile. It continues at the latest when the test ends.
func Pause(t *testing.T, p *os.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatalf("pause process %d: %v", p.Pid, err)
	}
	t.Cleanup(func() { _ = p.Signal(syscall.SIGCONT) }) // it may have ended
	for until := time.Now().Add(pauseTimeout); !stopped(p.Pid); time.Sleep(time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("process %d does not stop", p.Pid)
		}
	}
}

// stopped reports whether all threads of a process are stopped.
func stopped(pid int) bool {
	stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, name := range stats {
		stat, err := os.ReadFile(name)
		// The state follows the name, which is in parentheses.
		if i := bytes.LastIndex(stat, []byte(") ")); err == nil && (i < 0 || stat[i+2] != 'T') {
			return false
		}
	}
	return len(stats) > 0
}

// Exchange sends a request and checks that the response contains want.
func Exchange(ctx context.Context, address, request, want string) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(exchangeTimeout))
	if _, err := c.Write([]byte(request)); err != nil {
		return err
	}
	var got bytes.Buffer
	_, err = got.ReadFrom(c)
	if !bytes.Contains(got.Bytes(), []byte(want)) {
		return fmt.Errorf("answer %q, %v", got.String(), err)
	}
	return nil
}

// connects returns an error if the address does not accept connections.
func connects(ctx context.Context, address string) error {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return c.Close()
}

// program returns the path of a program. If it is missing, the test is skipped, or fails in CI.
func program(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		missing(t, name, err)
	}
	return path
}

func missing(t *testing.T, name string, err error) {
	t.Helper()
	skip := t.Skipf
	if os.Getenv("SKEP_TEST_STRICT") == "1" {
		skip = t.Fatalf
	}
	skip("%s is not installed: %v (make setup-tests installs it)", name, err)
}

// freePort returns an unused port of the loopback interface.
func freePort(t *testing.T) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

// startAll binds servers to the test and starts them.
func startAll(t *testing.T, members []*Server) {
	t.Helper()
	for _, m := range members {
		m.bindToTest(t)
	}
	StartAll(t, members)
}

// StartAll starts all members of a cluster, also after Kill, since each waits for the others.
func StartAll(t *testing.T, members []*Server) {
	t.Helper()
	for _, m := range members {
		m.startProcess(t)
	}
	for _, m := range members {
		m.await(t)
	}
}
