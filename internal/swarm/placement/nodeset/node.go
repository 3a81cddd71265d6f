package nodeset

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/runoptions"
)

// node is the scheduler's state of one node. It is created before the node joins if there are
// allocations on it, and it is kept after the node has left until they are released.
type node struct {
	id     string
	object *swarmv1.Node // nil if the node is not in the swarm
	class  int32
	// open is set if the node accepts new tasks, ready if it is connected.
	open, ready bool

	cpu, memory         int64 // capacity
	usedCPU, usedMemory int64 // allocated
	claims              int32
	ports               map[port]int32
	units               map[unit]int64

	weight weight
	// position is the position of the node in the orders, which is updated lazily.
	position struct {
		in     bool
		class  int32
		weight weight
	}
	outdated, changed bool
	// pass is the last pass that has already considered this node.
	pass uint64
}

// weight is the load of a node.
type weight struct {
	tasks int32
	// load is the sum of the reserved fractions of CPU and memory.
	load float64
}

type port struct {
	protocol swarmv1.PortConfig_Protocol
	number   uint32
}

// unit is a named generic resource, or, without a name, a countable one.
type unit struct{ kind, name string }

// Allocation contains the resources that a task, or anything else, uses on a node.
type Allocation struct {
	// CPU is in nano-CPUs, Memory in bytes.
	CPU, Memory int64
	// Ports are published ports. Only those in host mode count.
	Ports   []*swarmv1.PortConfig
	Generic []*swarmv1.GenericResource
	// Service is the service ID, or empty if there is no service.
	Service string
	// Runs is false for a task that is shutting down. It keeps its resources until it has
	// stopped, but is not counted as a task any more.
	Runs bool
}

// AllocationOf returns the resources that a task uses on its node.
func AllocationOf(t *swarmv1.Task) Allocation {
	r := t.GetSpec().GetResources().GetReservations()
	return Allocation{
		CPU: r.GetNanoCpus(), Memory: r.GetMemoryBytes(),
		Ports: t.GetEndpoint().GetSpec().GetPorts(), Generic: t.GetAssignedGenericResources(),
		Service: t.GetServiceId(), Runs: t.GetDesiredState() <= swarmv1.TaskState_COMPLETE,
	}
}

// allocate adds a claim, or removes it if times is -1.
func (n *node) allocate(c *Allocation, times int32) {
	n.claims += times
	n.usedCPU += int64(times) * c.CPU
	n.usedMemory += int64(times) * c.Memory
	if c.Runs {
		n.weight.tasks += times
	}
	n.weigh()
	for _, p := range c.Ports {
		if key, ok := hostPort(p); ok {
			n.ports = count(n.ports, key, times)
		}
	}
	for _, r := range c.Generic {
		key, amount := unitOf(r)
		n.units = count(n.units, key, int64(times)*amount)
	}
}

func count[K comparable, N int32 | int64](m map[K]N, key K, change N) map[K]N {
	if m == nil {
		m = map[K]N{}
	}
	if m[key] += change; m[key] == 0 {
		delete(m, key)
	}
	return m
}

func (n *node) weigh() { n.weight.load = part(n.usedCPU, n.cpu) + part(n.usedMemory, n.memory) }

func part(used, all int64) float64 {
	switch {
	case used == 0:
		return 0
	case all <= 0:
		return 1
	}
	return float64(used) / float64(all)
}

// hostPort returns false for a port that is not published in host mode, or that the node chooses
// itself.
func hostPort(p *swarmv1.PortConfig) (port, bool) {
	return port{p.GetProtocol(), p.GetPublishedPort()}, p.GetPublishMode() == swarmv1.PortConfig_HOST && p.GetPublishedPort() != 0
}

func unitOf(r *swarmv1.GenericResource) (unit, int64) {
	if named := r.GetNamedResourceSpec(); named != nil {
		return unit{named.GetKind(), named.GetValue()}, 1
	}
	amount := r.GetDiscreteResourceSpec()
	return unit{kind: amount.GetKind()}, amount.GetValue()
}

// serves reports whether a resource of the node satisfies a request, which is for a named
// resource or for any of a kind.
func (u unit) serves(asked unit) bool {
	return (strings.EqualFold(u.kind, asked.kind) || runoptions.IsGPU(u.kind) && asked.kind == runoptions.GPUKind) && (asked.name == "" || asked.name == u.name)
}

// asked returns the generic resource of a request and how much of it the request needs on this node.
func (n *node) asked(r *swarmv1.GenericResource) (unit, int64) {
	u, amount := unitOf(r)
	if amount == runoptions.AllGPUs {
		amount = max(n.total(u), 1)
	}
	return u, amount
}

// total returns the node's capacity of a generic resource.
func (n *node) total(asked unit) (amount int64) {
	for _, r := range n.object.GetDescription().GetResources().GetGeneric() {
		if u, has := unitOf(r); u.serves(asked) {
			amount += has
		}
	}
	return amount
}

// free returns the unallocated amount of a generic resource.
func (n *node) free(asked unit) (amount int64) {
	for _, r := range n.object.GetDescription().GetResources().GetGeneric() {
		if u, has := unitOf(r); u.serves(asked) {
			amount += max(has-n.units[u], 0)
		}
	}
	return amount
}

// take selects the given amount of a free generic resource, in the order in which the node lists
// it.
func (n *node) take(asked unit, amount int64) (taken []*swarmv1.GenericResource) {
	for _, r := range n.object.GetDescription().GetResources().GetGeneric() {
		u, has := unitOf(r)
		has = min(has-n.units[u], amount)
		if !u.serves(asked) || has <= 0 {
			continue
		}
		amount -= has
		if u.name == "" {
			r = &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
				DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: u.kind, Value: has},
			}}
		}
		taken = append(taken, r)
	}
	return taken
}
