package ingress

import (
	"context"
	"net/netip"
	"time"
)

// prepareTimeout limits how long PrepareStop delays the stop of a task.
const prepareTimeout = 5 * time.Second

// PrepareStop is like BlockTask, but blocks until the kernel sends the task no new connections, and has forgotten
// its closed ones. A failure is only logged, because the task must stop anyway.
func (i *Ingress) PrepareStop(ctx context.Context, taskID string) {
	i.BlockTask(taskID)
	targets := i.tcpTargets(taskID)
	if len(targets) == 0 || i.forgetClosed == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	if !i.awaitForward(ctx) {
		return
	}
	err := i.forgetting.Acquire(ctx, 1)
	if err == nil {
		defer i.forgetting.Release(1)
		err = i.forgetClosed(ctx, targets)
	}
	if err != nil {
		i.log.Warn("cannot forget the closed connections of a stopping task; its end may interrupt new ones",
			"task", taskID, "err", err)
	}
}

func (i *Ingress) tcpTargets(taskID string) (all []netip.AddrPort) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if m := i.tasks[taskID]; m != nil {
		for at, to := range m.Ports {
			if at.Network == "tcp" {
				all = append(all, to)
			}
		}
	}
	return all
}

// awaitForward blocks until Config.Forward has applied the current targets, and reports whether it has. It does not
// wait for Config.AwaitTasks.
func (i *Ingress) awaitForward(ctx context.Context) bool {
	i.mu.Lock()
	applied := i.nextForward
	i.mu.Unlock()
	if applied == nil {
		return false
	}
	i.targetsChanged.Notify()
	select {
	case <-applied:
		return true
	case <-ctx.Done():
	case <-i.ctx.Done():
	}
	return false
}
