// Package nodeinfo provides each node's address, availability and reserved resources, read from a
// manager's replica of the swarm's state.
//
// It only uses the local replica, so it also works while the swarm has no leader.
package nodeinfo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Node is a node, as needed to use its engine.
type Node struct {
	ID, Name string
	Addr     string            // IP address, "" if unknown
	Labels   map[string]string // the node's labels; must not be modified
	Active   bool              // the node's availability is active
	Down     bool              // its heartbeats are missing
	// Skep reports whether the node runs skep's daemon. EngineAPI is the access that managers have
	// to its engine: full, read or none.
	Skep      bool
	EngineAPI string
	// Multiplexes is set if managers may use HTTP/2 for that.
	Multiplexes bool
	// Generic are the node's generic resources; they must not be modified.
	Generic []*swarmv1.GenericResource
	// Plugins are those of the node's engine; they must not be modified.
	Plugins []*swarmv1.PluginDescription
	// Reserved is what tasks have reserved; nil means nothing. It is immutable.
	Reserved *Reserved
}

// Reserved is a set of reserved resources.
type Reserved struct {
	CPU, Memory int64 // nano-CPUs and bytes
	Ports       []*swarmv1.PortConfig
}

// minInterval is the least time between two updates: thousands of tasks may change in a second. An
// update has all nodes, so in large swarms the time is intervalPerNode for each.
const (
	minInterval     = 50 * time.Millisecond
	intervalPerNode = 200 * time.Microsecond
)

// Follow calls update with all nodes, first at once and then after each change, until ctx is
// canceled.
func Follow(ctx context.Context, s *store.Store, update func([]Node)) {
	for ctx.Err() == nil {
		if err := follow(ctx, s, update); !errors.Is(err, store.ErrLagged) {
			return
		}
	}
}

func follow(ctx context.Context, s *store.Store, update func([]Node)) error {
	view, watch := s.Watch(store.KindNode, store.KindTask)
	defer watch.Close()
	b := newNodeSet(view)
	for {
		update(b.machines())
		for changed := false; !changed; {
			commit, err := watch.Next(ctx)
			if err != nil {
				return err
			}
			changed = b.apply(commit)
		}
		gathering, cancel := context.WithTimeout(ctx, max(minInterval, time.Duration(len(b.nodes))*intervalPerNode))
		commit, err := watch.Next(gathering)
		for ; err == nil; commit, err = watch.Next(gathering) {
			b.apply(commit)
		}
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

// nodeSet tracks nodes and reservations from the store's events.
type nodeSet struct {
	nodes        map[string]Node // without reservations
	reservations map[string]*reservations
}

// reservations is the sum of what tasks have reserved on a node.
type reservations struct {
	cpu, memory int64
	tasks       int
	ports       map[portKey]*portUse
	held        *Reserved // cached result; nil after a change
}

type portKey struct {
	protocol swarmv1.PortConfig_Protocol
	number   uint32
}

type portUse struct {
	port  *swarmv1.PortConfig
	times int
}

func newNodeSet(view *store.View) *nodeSet {
	b := &nodeSet{nodes: map[string]Node{}, reservations: map[string]*reservations{}}
	for n := range view.Nodes.All() {
		b.nodes[n.GetId()] = machineOf(n)
	}
	for t := range view.Tasks.Unordered() {
		b.reserve(t, 1)
	}
	return b
}

// apply processes a commit. It reports whether the result may have changed; most tasks reserve
// nothing.
func (b *nodeSet) apply(c *store.Commit) (changed bool) {
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Node:
			changed = true
			if b.nodes[o.GetId()] = machineOf(o); e.Action == store.Remove {
				delete(b.nodes, o.GetId())
			}
		case *swarmv1.Task:
			old, _ := e.Old.(*swarmv1.Task)
			if e.Action == store.Remove {
				old, o = o, nil
			}
			before, after := b.reserve(old, -1), b.reserve(o, 1)
			changed = changed || before || after
		}
	}
	return changed
}

// reserve adds the reservations of a task, or removes them if times is -1. It returns false if the
// task has none.
func (b *nodeSet) reserve(t *swarmv1.Task, times int) bool {
	if !tasks.Occupies(t) {
		return false
	}
	claim := nodeset.AllocationOf(t)
	if claim.CPU == 0 && claim.Memory == 0 && len(claim.Ports) == 0 {
		return false
	}
	p := b.reservations[t.GetNodeId()]
	if p == nil {
		p = &reservations{ports: map[portKey]*portUse{}}
		b.reservations[t.GetNodeId()] = p
	}
	p.cpu += int64(times) * claim.CPU
	p.memory += int64(times) * claim.Memory
	for _, port := range claim.Ports {
		p.use(port, times)
	}
	p.held = nil
	if p.tasks += times; p.tasks == 0 {
		delete(b.reservations, t.GetNodeId())
	}
	return true
}

func (p *reservations) use(port *swarmv1.PortConfig, times int) {
	if port.GetPublishedPort() == 0 {
		return // an ephemeral port, chosen by the node
	}
	key := portKey{port.GetProtocol(), port.GetPublishedPort()}
	use := p.ports[key]
	if use == nil {
		use = &portUse{port: port}
		p.ports[key] = use
	}
	if use.times += times; use.times == 0 {
		delete(p.ports, key)
	}
}

// machines returns all nodes in the order of their IDs.
func (b *nodeSet) machines() []Node {
	all := make([]Node, 0, len(b.nodes))
	for _, id := range slices.Sorted(maps.Keys(b.nodes)) {
		n := b.nodes[id]
		n.Reserved = b.reservations[id].result()
		all = append(all, n)
	}
	return all
}

func (p *reservations) result() *Reserved {
	if p == nil {
		return nil
	}
	if p.held == nil {
		p.held = &Reserved{CPU: p.cpu, Memory: p.memory}
		for _, use := range p.ports {
			p.held.Ports = append(p.held.Ports, use.port)
		}
	}
	return p.held
}

func machineOf(n *swarmv1.Node) Node {
	can := extension.CapabilitiesOf(n.GetDescription())
	return Node{
		Skep: can.Skep, EngineAPI: can.EngineAPI, Multiplexes: can.Skep && !extension.IsTooOld(n),
		ID: n.GetId(), Name: n.GetDescription().GetHostname(), Addr: n.GetStatus().GetAddr(),
		Labels:  n.GetSpec().GetAnnotations().GetLabels(),
		Active:  tasks.Availability(n) == swarmv1.NodeSpec_ACTIVE,
		Down:    tasks.NodeDown(n),
		Generic: n.GetDescription().GetResources().GetGeneric(),
		Plugins: n.GetDescription().GetEngine().GetPlugins(),
	}
}
