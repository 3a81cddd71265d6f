//go:build linux

package network

import (
	"context"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// networksTimeout limits AwaitNetworks. Even busy managers send changes within 4 seconds.
const networksTimeout = 5 * time.Second

// AwaitNetworks blocks until this node knows a task as a member of its networks. Then it also knows all that were
// members before, so the first lookups of the task's container succeed. Without a manager it returns at once.
func (p *DataPlane) AwaitNetworks(ctx context.Context, t *swarmv1.Task) {
	late := time.NewTimer(networksTimeout)
	defer late.Stop()
	for applied := p.applied.Next(); p.expectsNetworksOf(t); applied = p.applied.Next() {
		select {
		case <-applied:
		case <-late.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// expectsNetworksOf reports whether a manager is about to send one of a task's networks.
func (p *DataPlane) expectsNetworksOf(t *swarmv1.Task) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if time.Since(p.lastMessage) > contactTimeout {
		return false
	}
	for _, a := range t.GetNetworks() {
		bySkep := extension.CarrierOf(a.GetNetwork()) == extension.CarrierSkep || extension.Moving(a.GetNetwork())
		if !bySkep || a.GetNetwork().GetSpec().GetIngress() {
			continue // containers are not in the ingress network
		}
		if view := p.networks[a.GetNetwork().GetId()]; view == nil || view.members[t.GetId()] == nil {
			return true
		}
	}
	return false
}
