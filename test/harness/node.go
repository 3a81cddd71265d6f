//go:build linux

package harness

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// Node is a machine with an engine and a skep daemon. Its method Host returns the address of the engine.
type Node struct {
	lab.Machine
	Daemon     *labtest.Process // nil in Swarm.OfEngines
	DaemonHost string           // as in DOCKER_HOST
	StateDir   string
}

// AddFlags adds flags to the daemon, from its next start.
func (n *Node) AddFlags(flags ...string) { n.Daemon.Args = append(n.Daemon.Args, flags...) }

// UseStateDir gives the daemon another state directory, from its next start.
func (n *Node) UseStateDir(dir string) {
	n.StateDir = dir
	n.AddFlags("--state-dir", dir) // the last one counts
}

// Start starts the daemon, and waits until it answers. If it is running, it is stopped first.
func (n *Node) Start(ctx context.Context) error {
	if err := n.Daemon.Terminate(); err != nil {
		return err
	}
	if err := n.Daemon.Launch(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := labtest.Poll(ctx, waitLimit, func() error {
		if !n.Daemon.IsRunning() {
			cancel(errors.New("the process has ended"))
		}
		return labtest.Get(n.DaemonHost, "/_ping", nil)
	})
	if err != nil {
		return fmt.Errorf("start skep on %s: %w\n%s", n.Name, err, n.Daemon.Tail(logTail))
	}
	return nil
}

// Kill ends the daemon with SIGKILL, and waits until it is gone.
func (n *Node) Kill() error {
	if err := n.Daemon.Proc().Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-n.Daemon.Done()
	return nil
}

// Boot starts a machine that has lost its power. Its engine and skep start together, as under systemd, because an engine
// waits for the driver of its networks.
func (n *Node) Boot(ctx context.Context) error {
	if err := n.Daemon.Lab.Boot(ctx, n.Name); err != nil {
		return err
	}
	engine := make(chan error)
	go func() { engine <- n.Daemon.Lab.Start(ctx, n.Name) }()
	err := n.Start(ctx)
	return errors.Join(err, <-engine)
}
