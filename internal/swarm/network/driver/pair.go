package driver

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// pair is the allocation of an IPv4 and an IPv6 address for one container. The engine requests
// the first address and then, in a call of its own that names no container, the second. So
// only one allocation per network runs at a time.
type pair struct {
	first, second netip.Addr    // not valid until the swarm has allocated them
	done          chan struct{} // closed when the next allocation may start
	timeout       *time.Timer   // ends the allocation if the engine does not request the second address
}

// pairTimeout limits the time until the engine requests the second address: it does nothing
// else in between.
const pairTimeout = 5 * time.Second

// beginPair blocks until no other allocation runs in the network, and starts one.
func (d *Driver) beginPair(ctx context.Context, in string) (*pair, error) {
	for {
		d.mu.Lock()
		before := d.pairs[in]
		if before == nil {
			p := &pair{done: make(chan struct{})}
			d.pairs[in] = p
			d.mu.Unlock()
			return p, nil
		}
		d.mu.Unlock()
		select {
		case <-before.done:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the address allocation of another container: %w", ctx.Err())
		}
	}
}

// keepSecond stores the second address until the engine requests it, or pairTimeout. d.mu is
// held.
func (d *Driver) keepSecond(in string, p *pair, first, second netip.Addr) {
	p.first, p.second = first, second
	p.timeout = time.AfterFunc(pairTimeout, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.endPair(in, p)
	})
}

// endPair ends an allocation, so that the next one can start. d.mu is held.
func (d *Driver) endPair(in string, p *pair) {
	if d.pairs[in] != p {
		return // it has ended
	}
	delete(d.pairs, in)
	if p.timeout != nil {
		p.timeout.Stop()
	}
	close(p.done)
}

// finishPair ends the allocation that waits for the engine's second request, and returns its
// addresses. They are not valid if there is none.
func (d *Driver) finishPair(in string) (first, second netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.pairs[in]
	if p == nil || !p.second.IsValid() {
		return netip.Addr{}, netip.Addr{}
	}
	d.endPair(in, p)
	return p.first, p.second
}

// paired reports whether the engine will request a second address in a network.
func (d *Driver) paired(in string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.networks {
		if n.ID != in {
			continue
		}
		for _, s := range n.Subnets {
			if s.Prefix.Addr().Is6() {
				return true
			}
		}
	}
	return false
}
