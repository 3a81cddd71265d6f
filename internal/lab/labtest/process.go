package labtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
)

// stopTimeout is how long a skep process may take to shut down.
const stopTimeout = time.Minute

// Process is a skep process in a machine of a lab or in its LAN, which can be started repeatedly.
type Process struct {
	Lab  *lab.Lab
	In   string // a machine, or lab.Hub
	Exe  string
	Args []string
	Env  []string // added to the environment
	Log  string   // file with its output
	// Wrapper is a command line that gets Exe and Args as further arguments, and executes them. It may be empty.
	Wrapper []string

	cmd  *exec.Cmd
	done chan struct{}
}

// Start is like Launch, and fails the test after an error.
func (p *Process) Start(tb testing.TB) {
	tb.Helper()
	if err := p.Launch(); err != nil {
		tb.Fatal(err)
	}
}

// Launch starts the process and does not wait until it is ready.
func (p *Process) Launch() error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	argv := slices.Concat(p.Wrapper, []string{p.Exe}, p.Args)
	cmd := p.Lab.Command(context.Background(), p.In, argv[0], argv[1:]...) // it runs until it is stopped
	cmd.Env = append(cmd.Environ(), p.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Exe, err)
	}
	done := make(chan struct{})
	p.cmd = cmd
	p.done = done
	go func() {
		defer close(done)
		_ = cmd.Wait() // its log has the error
	}()
	return nil
}

// IsRunning reports whether the process was started, and has not ended.
func (p *Process) IsRunning() bool {
	select {
	case <-p.done:
		return false
	default:
		return p.cmd != nil
	}
}

// Done returns a channel that is closed when the last started process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Proc returns the last started process, or its proxy outside the machine.
func (p *Process) Proc() *os.Process { return p.cmd.Process }

// Signal sends a signal to the process.
func (p *Process) Signal(tb testing.TB, sig syscall.Signal) {
	tb.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		tb.Fatalf("signal %v: %v", sig, err)
	}
}

// Stop is like Terminate, and fails the test after an error or if the log has errors.
func (p *Process) Stop(tb testing.TB) {
	tb.Helper()
	if err := p.Terminate(); err != nil {
		tb.Error(err)
	}
	CheckLog(tb, filepath.Base(p.Log), p.Output())
}

// Terminate ends the process like a service manager, if it is running.
func (p *Process) Terminate() error {
	if !p.IsRunning() {
		return nil
	}
	_ = p.cmd.Process.Signal(syscall.SIGCONT) // in case a failed test has left it suspended
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return nil
	case <-time.After(stopTimeout):
		_ = p.cmd.Process.Kill()
		<-p.done
		return fmt.Errorf("%s %s was still running %s after SIGTERM\n%s", p.Exe, p.Args, stopTimeout, p.Tail(4000))
	}
}

// InjectedPanic is the value of a panic that a test causes on purpose.
const InjectedPanic = "injected by a test"

// CheckLog fails the test if the log of a program shows a panic, a data race, or a system call that its unit refuses.
// A panic counts also if the program has contained it.
func CheckLog(tb testing.TB, program, log string) {
	tb.Helper()
	isInjected := func(line string) bool { return strings.Contains(line, `cause="`+InjectedPanic+`"`) }
	log = strings.Join(slices.DeleteFunc(strings.Split(log, "\n"), isInjected), "\n")
	for _, bad := range []string{"DATA RACE", "panic:", "fault in a request", "panic while handling a call", "fatal error:", "the unit refuses"} {
		if at := strings.Index(log, bad); at >= 0 {
			tb.Errorf("%s contains %q:\n%s", program, bad, log[at:min(len(log), at+4000)])
		}
	}
}

// Output returns the log of all starts.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.Log) // there is no file before the first start
	return string(text)
}

// Tail returns the end of the log, up to the given number of bytes.
func (p *Process) Tail(most int) string {
	text := p.Output()
	return text[max(0, len(text)-most):]
}
