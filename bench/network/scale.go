package network

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/process"
)

// scale measures what a node needs for a network with many services: the state from its
// manager, DNS records, and the rules of one container.
func (b *bench) scale(ctx context.Context) error {
	state, err := largeNetwork(ctx)
	if err != nil {
		return err
	}
	socket := filepath.Join(b.Dir, "manager.sock")
	cmd := exec.Command(b.Self, "network-node", filepath.Join(b.Dir, "node"), socket)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	n, err := process.Start(cmd, b.Dir)
	if err != nil {
		return err
	}
	defer n.Stop()
	defer input.Close()
	if _, err := n.AwaitLine(ctx, "ready"); err != nil {
		return err
	}
	before, err := n.Usage()
	if err != nil {
		return err
	}
	if _, err := fmt.Fprint(input, "!"); err != nil {
		return err
	}
	var took []time.Duration
	for range b.rounds + 1 {
		m, err := manage(ctx, state, socket)
		if err != nil {
			return err
		}
		all, err := m.syncAll(ctx)
		m.close()
		if err != nil {
			return n.Explain(err)
		}
		took = append(took, all)
		note("the node has all after %s", all.Round(time.Millisecond))
	}
	after, err := n.Usage()
	if err != nil {
		return err
	}
	if _, err := fmt.Fprint(input, "?"); err != nil {
		return err
	}
	known, err := n.AwaitLine(ctx, "services:")
	if err != nil {
		return err
	}
	if known != fmt.Sprint(servicesThere) {
		return fmt.Errorf("the node's container has %s services", known)
	}
	r := newTable(fmt.Sprintf("A node in a network of %d services with %d tasks each, on %d nodes",
		servicesThere, tasksOfEach, nodesThere), "", "measured")
	r.Row("memory of the process without a manager, with one container", megabytes(before.Memory))
	r.Row(fmt.Sprintf("memory with all, told %d times", b.rounds+1), megabytes(after.Memory))
	r.Row("from the call to a manager until the kernel has all, first time", millis(took[0]))
	r.Row("the same at another manager, which tells all anew: median, longest", millis(figures.Median(took[1:]))+", "+millis(slices.Max(took[1:])))
	return nil
}
