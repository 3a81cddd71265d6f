package network

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// Further backends of a large service are collected before containers get them. While such a service starts, each of
// its tasks would else change the rules of all containers. The delay doubles as long as backends keep coming.
const minGrowthDelay, maxGrowthDelay = time.Second, 4 * time.Second

// deferGrowth makes runGrowth update the containers of a network soon. p.mu is held.
func (p *DataPlane) deferGrowth(network string) {
	p.grown[network] = true
	p.growthWake.Notify()
}

// runGrowth applies deferred changes of backends until the data plane ends.
func (p *DataPlane) runGrowth(ctx context.Context) {
	delay := backoff.Backoff{Min: minGrowthDelay, Max: maxGrowthDelay}
	for {
		idleSince := time.Now()
		select {
		case <-p.growthWake:
		case <-ctx.Done():
			return
		}
		if time.Since(idleSince) > minGrowthDelay {
			delay.Reset()
		}
		if delay.Wait(ctx) != nil {
			return
		}
		p.mu.Lock()
		touched := p.containersIn(slices.Collect(maps.Keys(p.grown)))
		clear(p.grown)
		p.mu.Unlock()
		p.updateEach(touched, p.syncBackends)
	}
}
