package actions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/ui/model"
)

// unknownRoom is said in place of the room to users that do not see all tasks.
const unknownRoom = "The room there also depends on other stacks, which you do not see."

// room is how many more tasks of a service nodes can take, by its constraints and reservations.
type room struct {
	Nodes     []nodeRoom // that accept the service, the most room first
	Unlimited bool       // nothing limits the number of tasks on a node
}

type nodeRoom struct {
	Node *model.Node
	More int
}

// total returns how many more tasks there is room for.
func (r room) total() int {
	sum := 0
	for _, n := range r.Nodes {
		sum += n.More
	}
	return sum
}

// names returns the nodes with room, and the number of tasks for each.
func (r room) names() []string {
	var names []string
	for _, n := range r.Nodes {
		if n.More > 0 {
			names = append(names, fmt.Sprintf("%d on %s", n.More, n.Node.Name))
		}
	}
	return names
}

// roomFor computes the room on nodes for more tasks of a service.
func roomFor(nodes []*model.Node, id string, spec *swarm.ServiceSpec) room {
	r := room{Unlimited: true}
	var constraints constraint.Set
	if p := spec.TaskTemplate.Placement; p != nil {
		constraints, _ = constraint.Parse(p.Constraints) // after an error no node matches, as in the scheduler
	}
	for _, n := range nodes {
		if !n.Schedulable() || !constraints.Match(n.ConstraintTarget()) {
			continue
		}
		more, limited := moreOn(n, id, spec)
		r.Unlimited = r.Unlimited && !limited
		r.Nodes = append(r.Nodes, nodeRoom{n, more})
	}
	slices.SortStableFunc(r.Nodes, func(a, b nodeRoom) int { return b.More - a.More })
	return r
}

// moreOn returns how many more tasks fit on a node, if that is limited.
func moreOn(n *model.Node, service string, spec *swarm.ServiceSpec) (more int, limited bool) {
	limit := func(most int) {
		if !limited || most < more {
			more, limited = max(most, 0), true
		}
	}
	cpus, memory := reservations(spec)
	if cpus > 0 {
		// Reservations are sums of fractions, so 2 CPUs may be 1.9999.
		limit(int((n.CPUs-n.ReservedCPUs)/cpus + 1e-6))
	}
	if memory > 0 {
		limit(int((n.Memory - n.ReservedMemory) / memory))
	}
	here := tasksOn(n, service)
	if p := spec.TaskTemplate.Placement; p != nil && p.MaxReplicas > 0 {
		limit(int(p.MaxReplicas) - here)
	}
	if publishesOnHost(spec) {
		limit(1 - here)
	}
	return more, limited
}

// reservations returns what each task reserves.
func reservations(spec *swarm.ServiceSpec) (cpus float64, memory int64) {
	if r := spec.TaskTemplate.Resources; r != nil && r.Reservations != nil {
		return float64(r.Reservations.NanoCPUs) / 1e9, r.Reservations.MemoryBytes
	}
	return 0, 0
}

// reservationsText says what each task reserves, or "" if it is nothing.
func reservationsText(spec *swarm.ServiceSpec) string {
	cpus, memory := reservations(spec)
	var all []string
	if cpus > 0 {
		all = append(all, fmt.Sprintf("%.4g CPUs", cpus))
	}
	if memory > 0 {
		all = append(all, units.BytesSize(float64(memory))+" of memory")
	}
	return strings.Join(all, " and ")
}

func publishesOnHost(spec *swarm.ServiceSpec) bool {
	return spec.EndpointSpec != nil && slices.ContainsFunc(spec.EndpointSpec.Ports, func(p swarm.PortConfig) bool {
		return p.PublishMode == swarm.PortConfigPublishModeHost && p.PublishedPort != 0
	})
}
