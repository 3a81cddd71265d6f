package swarmengine

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
)

// reservationInterval is the minimum time between two updates of the reservations.
const reservationInterval = 10 * time.Millisecond

// reservations reports the resources used by containers outside of services to the service
// scheduler, by node.
type reservations struct {
	changed wake.Broadcast

	mu     sync.Mutex
	byNode map[string]*nodeReservation    // by node ID; guarded by mu
	claims map[string]*nodeset.Allocation // by node ID; guarded by mu
}

type nodeReservation struct {
	held  state.Resources
	claim *nodeset.Allocation
}

// Held implements scheduler.Others.
func (r *reservations) Held() (map[string]*nodeset.Allocation, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.claims, r.changed.Next()
}

// run follows the reservations of a cluster's engines until ctx is done.
func (r *reservations) run(ctx context.Context, c *multiengine.Cluster, engines *directory) {
	for {
		select {
		case <-c.ReservationsChanged():
		case <-ctx.Done():
			return
		}
		r.update(c.ReservedResources(), engines.nodeIDs())
		if backoff.Sleep(ctx, reservationInterval) != nil {
			return
		}
	}
}

// update replaces the reservations of the nodes on which something has changed.
func (r *reservations) update(held map[string]state.Resources, nodes map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	byNode, claims, same := map[string]*nodeReservation{}, map[string]*nodeset.Allocation{}, true
	for address, now := range held {
		id := nodes[address]
		if id == "" || equalResources(&now, &state.Resources{}) {
			continue
		}
		p := r.byNode[id]
		if p == nil || !equalResources(&p.held, &now) {
			p, same = &nodeReservation{now, toClaim(&now)}, false
		}
		byNode[id], claims[id] = p, p.claim
	}
	if same && len(byNode) == len(r.byNode) {
		return
	}
	r.byNode, r.claims = byNode, claims
	r.changed.Notify()
}

func equalResources(a, b *state.Resources) bool {
	return a.CPU == b.CPU && a.Memory == b.Memory && slices.Equal(a.Ports, b.Ports) && slices.Equal(a.GPUs, b.GPUs)
}

// toClaim converts reservations to the scheduler's type. A port published on one address of a
// node counts as taken on all of them.
func toClaim(h *state.Resources) *nodeset.Allocation {
	c := &nodeset.Allocation{CPU: h.CPU, Memory: h.Memory}
	for _, p := range h.Ports {
		if p.First == 0 || p.Last > p.First {
			continue // the engine chooses the port and reports it later
		}
		c.Ports = append(c.Ports, &swarmv1.PortConfig{
			Protocol: protocolNamed(&p), PublishedPort: uint32(p.First), PublishMode: swarmv1.PortConfig_HOST,
		})
	}
	for _, gpu := range h.GPUs {
		c.Generic = append(c.Generic, &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
			NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: gpu.Kind, Value: gpu.Name},
		}})
	}
	return c
}

func protocolNamed(p *placement.Port) swarmv1.PortConfig_Protocol {
	return swarmv1.PortConfig_Protocol(swarmv1.PortConfig_Protocol_value[strings.ToUpper(p.Protocol)]) // defaults to TCP
}
