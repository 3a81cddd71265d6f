package allocator

import (
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// idleTimeout is how long a node keeps its address in a network after its last task there: often
// another one follows at once, and reuses the node's network setup.
const idleTimeout = 15 * time.Second

// attachNode allocates an address for the node of a lease in each of its networks that needs one, unless it has
// one.
func (al *allocations) attachNode(tx *store.Tx, l *lease) error {
	node := tx.Nodes.Get(l.node)
	if node == nil {
		return fmt.Errorf("node %s is not there any more", l.node)
	}
	var fresh []*nodeAttachment
	attachments := node.GetAttachments()
	var networks []*network
	for in := range l.networks {
		if !needsAddress(node, tx.Networks.Get(in.id)) {
			continue
		}
		networks = append(networks, in)
		s := al.nodes[l.node][in.id]
		if s == nil {
			v4, _ := in.poolsFor(node)
			a, err := al.take(tx, in, v4)
			if err != nil {
				al.detach(l.node, fresh)
				return err
			}
			s = al.addAttachment(l.node, a)
			fresh = append(fresh, s)
		}
		if !slices.ContainsFunc(attachments, in.isOf) {
			attachments = append(slices.Clip(attachments), s.attachment(tx.Networks.Get(in.id)))
		}
	}
	if len(attachments) > len(node.GetAttachments()) {
		node = store.Copy(node)
		node.Attachments = attachments
		if err := tx.Update(node); err != nil {
			al.detach(l.node, fresh)
			return err
		}
	}
	for _, in := range networks {
		al.nodes[l.node][in.id].tasks++
	}
	l.attached = networks
	return nil
}

// needsAddress reports whether a node needs an address of its own to run tasks in a network. Engines do, and skep
// does in the ingress network. Each address is a write of the whole node, which grows with it.
func needsAddress(node *swarmv1.Node, n *swarmv1.Network) bool {
	if extension.Moving(n) && extension.Stock(node) {
		return true // it reports skep's network driver if skep runs on its machine, but uses its own
	}
	return n.GetSpec().GetIngress() || extension.CarrierOf(n) != extension.CarrierSkep ||
		!extension.CapabilitiesOf(node.GetDescription()).Networks
}

// networks yields the networks of a lease, each once: a task has exactly one IPv4 address in each.
func (l *lease) networks(yield func(*network) bool) {
	for _, a := range l.own {
		if a.Is4() && !yield(a.in) {
			return
		}
	}
}

func (n *network) isOf(a *swarmv1.NetworkAttachment) bool { return a.GetNetwork().GetId() == n.id }

// addAttachment records the address of a node.
func (al *allocations) addAttachment(node string, a address) *nodeAttachment {
	s := &nodeAttachment{address: a}
	if al.nodes[node] == nil {
		al.nodes[node] = map[string]*nodeAttachment{}
	}
	al.nodes[node][a.in.id] = s
	return s
}

func (s *nodeAttachment) attachment(n *swarmv1.Network) *swarmv1.NetworkAttachment {
	return &swarmv1.NetworkAttachment{Network: n, Addresses: []string{s.String()}}
}

// detach releases attachments of a node.
func (al *allocations) detach(node string, seats []*nodeAttachment) {
	for _, s := range seats {
		s.free()
		delete(al.nodes[node], s.in.id)
	}
	if len(al.nodes[node]) == 0 {
		delete(al.nodes, node)
	}
}

// releaseNetworks removes one task from the node attachments of a lease.
func (al *allocations) releaseNetworks(l *lease, now time.Time) {
	for _, in := range l.attached {
		s := al.nodes[l.node][in.id]
		if s == nil {
			continue // the node or the network was deleted
		}
		if s.tasks--; s.tasks == 0 {
			al.markIdle(l.node, s, now)
		}
	}
}

// markIdle makes an unused attachment expire later.
func (al *allocations) markIdle(node string, s *nodeAttachment, now time.Time) {
	if !s.in.ingress {
		s.since = now
		al.idle = append(al.idle, idleAttachment{node, s.in.id, now})
	}
}

// take allocates an IPv4 address from the pools. If all are in use, it takes that of a node without
// tasks in the network.
func (al *allocations) take(tx *store.Tx, in *network, from []*ipam.Pool) (address, error) {
	a, shortage := in.take(from)
	if shortage == nil {
		return a, nil
	}
	for _, i := range al.idle {
		s := al.nodes[i.node][in.id]
		if i.network != in.id || s == nil || s.tasks > 0 || !slices.Contains(from, in.pool(s.Addr)) {
			continue
		}
		al.invalidateOnDiscard(tx)
		if node := tx.Nodes.Get(i.node); node != nil {
			node = store.Copy(node)
			node.Attachments = slices.DeleteFunc(slices.Clone(node.Attachments), in.isOf)
			if err := tx.Update(node); err != nil {
				return address{}, err
			}
		}
		al.detach(i.node, []*nodeAttachment{s})
		return in.take(from)
	}
	return address{}, shortage
}

// allocateNode returns the node with an address in the ingress network, and without expired
// attachments or deleted networks. It returns nil if nothing has to change.
func (al *allocations) allocateNode(view *store.View, node *swarmv1.Node, now time.Time) (*swarmv1.Node, error) {
	var kept []*swarmv1.NetworkAttachment
	seats := al.nodes[node.GetId()]
	for _, a := range node.GetAttachments() {
		if s := seats[a.GetNetwork().GetId()]; s != nil && !s.expired(now) {
			kept = append(kept, a)
		}
	}
	for _, s := range seats {
		if s.expired(now) {
			al.detach(node.GetId(), []*nodeAttachment{s})
		}
	}
	var err error
	if in := al.ingress; in != nil && !slices.ContainsFunc(kept, in.isOf) {
		s := seats[in.id]
		if s == nil {
			var a address
			if a, err = in.take(in.v4); err == nil {
				s = al.addAttachment(node.GetId(), a)
			}
		}
		if s != nil {
			kept = append(kept, s.attachment(view.Networks.Get(in.id)))
		}
	}
	if slices.Equal(kept, node.GetAttachments()) {
		return nil, err
	}
	node = store.Copy(node)
	node.Attachments = kept
	return node, err
}

// expired reports whether an attachment can be released.
func (s *nodeAttachment) expired(now time.Time) bool {
	return s.tasks == 0 && !s.in.ingress && now.Sub(s.since) >= idleTimeout
}
