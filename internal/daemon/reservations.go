package daemon

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// reservationInterval is the minimum time between two updates of the reservations.
const reservationInterval = 10 * time.Millisecond

// reservations reports the resources used by containers outside of services to the service
// scheduler, by node.
type reservations struct {
	mu      sync.Mutex
	byNode  map[string]*nodeReservation // by node ID; guarded by mu, as are all below
	claims  map[string]*nodeset.Allocation
	changed chan struct{} // closed at the next change
}

type nodeReservation struct {
	held  state.Resources
	claim *nodeset.Allocation
}

func newReservations() *reservations { return &reservations{changed: make(chan struct{})} }

// Held implements scheduler.Others.
func (b *reservations) Held() (map[string]*nodeset.Allocation, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.claims, b.changed
}

// run follows the reservations of a cluster's engines until ctx is done.
func (b *reservations) run(ctx context.Context, c *multiengine.Cluster, at *engineDirectory) {
	for {
		select {
		case <-c.ReservationsChanged():
		case <-ctx.Done():
			return
		}
		b.update(c.ReservedResources(), at.nodeIDs())
		select {
		case <-time.After(reservationInterval):
		case <-ctx.Done():
			return
		}
	}
}

// update replaces the reservations of the nodes on which something has changed.
func (b *reservations) update(held map[string]state.Resources, nodes map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	byNode, claims, same := map[string]*nodeReservation{}, map[string]*nodeset.Allocation{}, true
	for address, now := range held {
		id := nodes[address]
		if id == "" || now.CPU == 0 && now.Memory == 0 && len(now.Ports) == 0 {
			continue
		}
		p := b.byNode[id]
		if p == nil || p.held.CPU != now.CPU || p.held.Memory != now.Memory || !slices.Equal(p.held.Ports, now.Ports) {
			p, same = &nodeReservation{now, toClaim(&now)}, false
		}
		byNode[id], claims[id] = p, p.claim
	}
	if same && len(byNode) == len(b.byNode) {
		return
	}
	b.byNode, b.claims = byNode, claims
	close(b.changed)
	b.changed = make(chan struct{})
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
	return c
}

func protocolNamed(p *placement.Port) swarmv1.PortConfig_Protocol {
	return swarmv1.PortConfig_Protocol(swarmv1.PortConfig_Protocol_value[strings.ToUpper(p.Protocol)]) // defaults to TCP
}
