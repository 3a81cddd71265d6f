package labtest

import (
	"context"
	"os"
	"os/exec"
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
	Log  string // file with its output
	// Wrapper is a command line that gets Exe and Args as further arguments, and executes them. It may be empty.
	Wrapper []string

	cmd  *exec.Cmd
	done chan struct{}
}

// Start starts the process and does not wait until it is ready.
func (p *Process) Start(tb testing.TB) {
	tb.Helper()
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		tb.Fatal(err)
	}
	defer log.Close()
	argv := slices.Concat(p.Wrapper, []string{p.Exe}, p.Args)
	// Not the test's context: the process runs until it is stopped.
	p.cmd = p.Lab.Command(context.Background(), p.In, argv[0], argv[1:]...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	if err := p.cmd.Start(); err != nil {
		tb.Fatalf("start skep: %v", err)
	}
	done := make(chan struct{})
	p.done = done
	go func(cmd *exec.Cmd) {
		defer close(done)
		_ = cmd.Wait() // its log has the error
	}(p.cmd)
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

// Stop terminates the process like a service manager, and fails the test if its log has errors.
func (p *Process) Stop(tb testing.TB) {
	tb.Helper()
	if p.cmd == nil {
		return
	}
	select {
	case <-p.done:
	default:
		_ = p.cmd.Process.Signal(syscall.SIGCONT) // in case a failed test has left it suspended
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-p.done:
		case <-time.After(stopTimeout):
			tb.Errorf("skep %s is still running %s after SIGTERM\n%s", p.Args[0], stopTimeout, p.Tail(4000))
			_ = p.cmd.Process.Kill()
			<-p.done
		}
	}
	p.cmd = nil
	log, err := os.ReadFile(p.Log)
	if err != nil {
		tb.Error(err)
	}
	CheckLog(tb, "skep "+p.Args[0], string(log))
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
			tb.Errorf("the log of %s contains %q:\n%s", program, bad, log[at:min(len(log), at+4000)])
		}
	}
}

// Tail returns the end of the log, up to the given number of bytes.
func (p *Process) Tail(most int) string {
	text, _ := os.ReadFile(p.Log)
	return string(text[max(0, len(text)-most):])
}
