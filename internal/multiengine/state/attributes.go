package state

import (
	"maps"
	"slices"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// NodeAttributes describes an engine beyond what the engine reports itself. It is immutable.
type NodeAttributes struct {
	// ID and Name identify the engine's node in a swarm, whatever the engine itself reports.
	ID, Name string
	// IP is the address at which the engine's published ports are reachable.
	IP string
	// Labels are additional labels for constraints. They take precedence over the engine's own.
	Labels map[string]string
	// GPUs are those that the node reports by name.
	GPUs []GPU
	// Plugins are the volume and log drivers that the node reports.
	Plugins []Plugin
	// Unschedulable engines get no new containers.
	Unschedulable bool
	// ReadOnly engines refuse all changes.
	ReadOnly bool
	// Down is set if the swarm has missed the node's heartbeats.
	Down bool
	// Multiplexes is set if the node accepts HTTP/2 for its engine.
	Multiplexes bool
	// Reserved are the resources reserved by the swarm's tasks, including tasks whose containers
	// don't exist yet; nil for none.
	Reserved *Resources
}

// Resources are reserved resources of an engine.
type Resources struct {
	CPU, Memory int64 // nano-CPUs and bytes
	Ports       []placement.Port
	GPUs        []GPU // of containers; for those of tasks, see Swarm.TaskGPUs
}

// addTo adds the labels and reserved resources to the scheduler's view of the engine.
func (p *NodeAttributes) addTo(node *placement.Node) {
	if p == nil {
		return
	}
	if len(p.Labels) > 0 {
		labels := maps.Clone(node.Labels)
		maps.Copy(labels, p.Labels)
		node.Labels = labels
	}
	if p.Reserved != nil {
		node.UsedCPU += p.Reserved.CPU
		node.UsedMemory += p.Reserved.Memory
		node.Others = &placement.Workload{Ports: p.Reserved.Ports}
	}
}

func (c *Cluster) attributesOf(address string) *NodeAttributes {
	if c.Config.NodeAttributes == nil {
		return nil
	}
	return c.Config.NodeAttributes(address)
}

// addressOf returns the function for engine.Config.IP, or nil if there are no NodeAttributes for
// the member.
func (c *Cluster) addressOf(m *Member) func() string {
	if m.attributes.Load() == nil {
		return nil
	}
	return func() string { return m.attributes.Load().IP }
}

// nodeOf returns the function for engine.Config.Node, or nil if the member is no node of a swarm.
func (c *Cluster) nodeOf(m *Member) func() (id, name string) {
	if at := m.attributes.Load(); at == nil || at.ID == "" {
		return nil
	}
	return func() (id, name string) {
		at := m.attributes.Load()
		return at.ID, at.Name
	}
}

// multiplexes is the function for engine.Config.Multiplexes.
func (m *Member) multiplexes() bool {
	at := m.attributes.Load()
	return at != nil && at.Multiplexes
}

// isUp is the function for engine.Config.NodeIsUp.
func (m *Member) isUp() bool {
	at := m.attributes.Load()
	return at != nil && !at.Down
}

// Writable returns the answering engines that accept changes, sorted by name.
func (c *Cluster) Writable() []*engine.Engine {
	var engines []*engine.Engine
	for _, m := range c.Members() {
		if at := m.attributes.Load(); m.Answers() && (at == nil || !at.ReadOnly) {
			engines = append(engines, m.Engine)
		}
	}
	return engines
}

// InactiveFor returns the names of the drained or paused nodes that meet the conditions of a request.
func (c *Cluster) InactiveFor(r *Request) []string {
	return c.suitable(r, func(m *Member) bool {
		at := m.attributes.Load()
		return at != nil && at.Unschedulable && !at.ReadOnly
	})
}

// SilentFor returns the names of the nodes that meet the conditions of a request, and have stopped answering.
func (c *Cluster) SilentFor(r *Request) []string {
	return c.suitable(r, func(m *Member) bool { return m.State() == engine.Unhealthy })
}

// ReadOnlyFor returns the names of the nodes that meet the conditions of a request, and allow managers no changes.
func (c *Cluster) ReadOnlyFor(r *Request) []string {
	return c.suitable(r, func(m *Member) bool {
		at := m.attributes.Load()
		return at != nil && at.ReadOnly
	})
}

// suitable returns the names of the selected nodes that meet the conditions of a request.
func (c *Cluster) suitable(r *Request, selects func(*Member) bool) (names []string) {
	for _, m := range c.Members() {
		if selects(m) && r.Excluded(m.Engine) == "" && c.meetsConditions(m, r) {
			names = append(names, m.Name())
		}
	}
	return names
}

// ExcludedChoice returns an engine that the expressions of a request allow, but that lacks something else which the
// container needs, such as a network. It returns nil if there is none, or the request has no expressions.
func (c *Cluster) ExcludedChoice(r *Request) *engine.Engine {
	for _, m := range c.Members() {
		if r.HasExpressions() && r.Excluded(m.Engine) != "" && c.meetsConditions(m, r) {
			return m.Engine
		}
	}
	return nil
}

func (c *Cluster) meetsConditions(m *Member, r *Request) bool {
	node := m.PlacementNode()
	if node == nil {
		return false
	}
	allowed, err := c.Config.Policy.Allowed([]*placement.Node{node}, &r.Request)
	return err == nil && len(allowed) > 0
}

// NodeAttributesChanged reloads the attributes of an engine. Call it when the result of
// Config.NodeAttributes has changed.
func (c *Cluster) NodeAttributesChanged(address string) {
	at := c.attributesOf(address)
	c.mu.RLock()
	m := c.members[address]
	c.mu.RUnlock()
	if m == nil || at == nil {
		return
	}
	before := m.attributes.Swap(at)
	if before != nil && (before.ID != at.ID || before.Name != at.Name) {
		m.ReadIdentitySoon()
	}
	if before != nil && before.Down != at.Down {
		m.RetryNow()
	}
	m.view.objectsChanged()
	c.roster.mark(m)
	c.changes.Add(1)
	m.SetMaintenance(at.Unschedulable)
}

// ReservedResources returns the resources reserved by containers that are not tasks of the
// swarm, including containers being created, keyed by engine address.
func (c *Cluster) ReservedResources() map[string]Resources {
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	all := map[string]Resources{}
	for _, m := range c.Members() {
		if s := m.State(); s == engine.Pending || s == engine.Disconnected {
			continue
		}
		base := m.PlacementNode()
		if base == nil {
			continue
		}
		held := m.view.ownResources()
		for res := range m.reservations {
			if !hasReserved(base, res) && !res.expired() {
				held.CPU += res.cpu
				held.Memory += res.memory
				held.Ports = append(held.Ports[:len(held.Ports):len(held.Ports)], res.workload.Ports...)
				held.GPUs = slices.Concat(held.GPUs, res.GPUs.GPUs)
			}
		}
		all[m.Address().String()] = held
	}
	return all
}

func (v *nodeCache) ownResources() Resources {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own
}

// ReservationsChanged returns a channel that is signaled when the result of
// [Cluster.ReservedResources] may have changed. It has a buffer of one, is for a single
// receiver, and is never closed.
func (c *Cluster) ReservationsChanged() <-chan struct{} { return c.roster.changed }

// Probed reports whether all of these engines have been probed at least once, successfully or
// not.
func (c *Cluster) Probed(addresses []string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, a := range addresses {
		m := c.members[a]
		if m == nil {
			return false
		}
		if s := m.Status(); s.State == engine.Pending && s.Err == nil {
			return false
		}
	}
	return true
}
