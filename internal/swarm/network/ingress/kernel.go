package ingress

import "context"

// runForward calls Config.Forward whenever the routes have changed.
func (i *Ingress) runForward(ctx context.Context) {
	if i.awaitTasks != nil {
		i.awaitTasks(ctx)
	}
	for ctx.Err() == nil {
		i.forwardOnce()
		select {
		case <-i.targetsChanged:
		case <-ctx.Done():
			return
		}
	}
}

func (i *Ingress) forwardOnce() {
	all, applied := i.takeTargets()
	if applied != nil {
		defer close(applied)
	}
	i.forwardInKernel(all)
}

// takeTargets returns the targets of all ports, and the channel to close when the kernel has them.
func (i *Ingress) takeTargets() (all map[Port]PortTargets, applied chan struct{}) {
	i.mu.Lock()
	defer i.mu.Unlock()
	all = make(map[Port]PortTargets, len(i.ports))
	for at, p := range i.ports {
		now := p.routing.Load()
		targets := now.targets
		targets.Bound = i.forwardedAddresses(at, now.service, targets.Bound)
		all[at] = targets
	}
	applied = i.nextForward
	i.nextForward = make(chan struct{})
	return all, applied
}
