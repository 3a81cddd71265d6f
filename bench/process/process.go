// Package process starts the processes of a benchmark, and measures their use of the machine.
package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/bench/scenario"
)

// Process is a program that runs in the background.
type Process struct {
	cmd    *exec.Cmd
	log    string          // the file with its output
	exited context.Context // done when the process has exited
	err    error           // valid once exited is done
}

// Start starts cmd, with its output in a file in dir. The process gets SIGTERM if this program dies.
func Start(cmd *exec.Cmd, dir string) (*Process, error) {
	log, err := os.CreateTemp(dir, "*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM
	exited, markExited := context.WithCancel(context.Background())
	p := &Process{cmd: cmd, log: log.Name(), exited: exited}
	started := make(chan error)
	go func() {
		defer markExited()
		runtime.LockOSThread() // Linux sends Pdeathsig when the starting thread ends
		started <- cmd.Start()
		p.err = cmd.Wait()
	}()
	return p, <-started
}

// Output returns all that the process has printed.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.log) // Start has created the file
	return string(text)
}

// Explain adds the end of the output to err, unless err is nil.
func (p *Process) Explain(err error) error {
	if err == nil {
		return nil
	}
	text := p.Output()
	return fmt.Errorf("%w\nthe output of %s ends with:\n%s", err, p.cmd, text[max(0, len(text)-4096):])
}

// Await calls try until it succeeds, for up to two minutes. It fails as soon as the process exits.
func (p *Process) Await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(p.exited, func() { cancel(errors.Join(errors.New("the process has exited"), p.err)) })
	defer stop()
	return p.Explain(scenario.Poll(ctx, 10*time.Millisecond, 2*time.Minute, try))
}

// AwaitLine waits until the process has printed a line with marker, and returns the rest of that line.
func (p *Process) AwaitLine(ctx context.Context, marker string) (rest string, err error) {
	err = p.Await(ctx, func(context.Context) error {
		_, after, _ := strings.Cut(p.Output(), marker)
		line, _, complete := strings.Cut(after, "\n")
		if !complete {
			return fmt.Errorf("no line has %q", marker)
		}
		rest = strings.TrimSpace(line)
		return nil
	})
	return rest, err
}

// Usage returns what the process has used.
func (p *Process) Usage() (Usage, error) { return UsageOf(p.cmd.Process.Pid) }

// Wait blocks until the process has exited, and returns an error if it has failed.
func (p *Process) Wait() error {
	<-p.exited.Done()
	return p.Explain(p.err)
}

// Signal sends a signal to the process.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Stop sends SIGTERM, and SIGKILL half a minute later. It blocks until the process has exited.
func (p *Process) Stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // fails only if the process has exited
	kill := time.AfterFunc(30*time.Second, func() { _ = p.cmd.Process.Kill() })
	defer kill.Stop()
	<-p.exited.Done()
}

// Run runs cmd to its end, and returns all that it prints.
func Run(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
