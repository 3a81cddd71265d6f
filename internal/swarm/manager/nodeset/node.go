package nodeset

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/runoptions"
)

// node is the scheduler's state of one node. It exists as long as the node is in the swarm or has
// allocations, so it can precede the node's join and outlive its removal.
type node struct {
	id     string
	object *swarmv1.Node // nil if the node is not in the swarm
	class  int32
	// ready is set if the node is connected. open is set if it is also active, so that it accepts new tasks.
	open, ready bool
	fullDisk    bool // the engine's disk is nearly full

	cpu, memory         int64          // capacity
	usedCPU, usedMemory int64          // allocated
	claims              int32          // number of allocations
	ports               map[port]int32 // number of users of each host port
	units               map[unit]int64 // allocated generic resources

	weight weight
	// position is the key under which the orders currently store the node. It lags behind open, class
	// and weight until updateOrders runs.
	position struct {
		in     bool
		class  int32
		weight weight
	}
	outdated, changed bool // whether the node is in Set.outdated and Set.changed
	// pass is the number of the last pass that added this node to its candidates up front.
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

// unit identifies a generic resource. name is empty for a countable resource.
type unit struct{ kind, name string }

// Allocation contains the resources that a task or another container uses on a node.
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
	// Leaves is set instead of Runs for a task that is about to be replaced. It does not count for spreading,
	// but still for the service's limit of tasks per node.
	Leaves bool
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

// Beyond returns the part of c that a node must reserve in addition to other, if the two never run at the same
// time. It keeps all ports and named resources, because these can be allocated twice.
func (c Allocation) Beyond(other Allocation) Allocation {
	rest := Allocation{CPU: max(c.CPU-other.CPU, 0), Memory: max(c.Memory-other.Memory, 0), Ports: c.Ports}
	var shared map[unit]int64
	for _, r := range other.Generic {
		u, amount := unitOf(r)
		shared = count(shared, u, amount)
	}
	for _, r := range c.Generic {
		u, amount := unitOf(r)
		if both := min(amount, shared[u]); u.name == "" && both > 0 {
			shared[u] -= both
			r = discrete(u.kind, amount-both)
		}
		rest.Generic = append(rest.Generic, r)
	}
	return rest
}

func discrete(kind string, amount int64) *swarmv1.GenericResource {
	return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
		DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: kind, Value: amount},
	}}
}

// allocate adds c to the node if sign is 1, and removes it if sign is -1.
func (n *node) allocate(c *Allocation, sign int32) {
	n.claims += sign
	n.usedCPU += int64(sign) * c.CPU
	n.usedMemory += int64(sign) * c.Memory
	if c.Runs {
		n.weight.tasks += sign
	}
	n.weigh()
	for _, p := range c.Ports {
		if key, ok := hostPort(p); ok {
			n.ports = count(n.ports, key, sign)
		}
	}
	for _, r := range c.Generic {
		key, amount := unitOf(r)
		n.units = count(n.units, key, int64(sign)*amount)
	}
}

// count adds change to m[key] and returns m. It creates m if needed, and deletes entries that reach zero.
func count[K comparable, N int32 | int64](m map[K]N, key K, change N) map[K]N {
	if m == nil {
		m = map[K]N{}
	}
	m[key] += change
	if m[key] == 0 {
		delete(m, key)
	}
	return m
}

func (n *node) weigh() { n.weight.load = fraction(n.usedCPU, n.cpu) + fraction(n.usedMemory, n.memory) }

func fraction(used, all int64) float64 {
	switch {
	case used == 0:
		return 0
	case all <= 0:
		return 1
	}
	return float64(used) / float64(all)
}

// hostPort returns the host port that p occupies. It returns false unless p is published in host mode
// with a fixed port number.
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

// serves reports whether the node's resource u satisfies a request. A request without a name accepts
// any resource of its kind.
func (u unit) serves(asked unit) bool {
	sameKind := strings.EqualFold(u.kind, asked.kind) || (runoptions.IsGPU(u.kind) && asked.kind == runoptions.GPUKind)
	return sameKind && (asked.name == "" || asked.name == u.name)
}

// asked returns the resource and amount that r requests. It resolves "all GPUs" to this node's number.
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

// take picks free generic resources up to amount, in the order of the node's description. It does not
// allocate them.
func (n *node) take(asked unit, amount int64) (taken []*swarmv1.GenericResource) {
	for _, r := range n.object.GetDescription().GetResources().GetGeneric() {
		u, has := unitOf(r)
		has = min(has-n.units[u], amount)
		if !u.serves(asked) || has <= 0 {
			continue
		}
		amount -= has
		if u.name == "" {
			r = discrete(u.kind, has)
		}
		taken = append(taken, r)
	}
	return taken
}
