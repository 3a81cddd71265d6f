package definition

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

// remedy is the kind of change that gives a node what it lacks.
type remedy uint8

// The values of remedy.
const (
	noRemedy remedy = iota
	activateNode
	labelNode // or change the constraints
	changeConstraints
	changeReservations
)

// Lack is one reason why a node cannot take a task.
type Lack struct {
	Needs, Has string

	remedy remedy
	amount float64 // orders the values of Has, if they are numbers
}

// WaitsForNode reports whether the scheduler has found no node for a task.
func WaitsForNode(t *model.Task) bool {
	if t.State != "pending" || !t.Wanted() {
		return false
	}
	cause := extension.CauseOf(t.Error)
	return cause >= extension.NodesUnavailable && cause <= extension.NoSuitableNode || cause == extension.WaitsForVolume
}

// needs is what a task asks of a node. Unlike the scheduler, it finds all that a node lacks, not only the first.
type needs struct {
	view        *model.View
	service     *model.Service
	spec        *swarmv1.ServiceSpec
	constraints []expression
	skepLabel   string // one that only nodes with skep support; "" if there is none
	manager     bool
	volumes     []*model.Volume // with data that the task waits for
}

type expression struct {
	text string
	set  constraint.Set
}

func needsOf(v *model.View, s *model.Service, spec *swarmv1.ServiceSpec, t *model.Task) *needs {
	n := &needs{view: v, service: s, spec: spec}
	for _, text := range spec.GetTask().GetPlacement().GetConstraints() {
		set, _ := constraint.Parse([]string{text}) // after an error no node matches, as in the scheduler
		n.constraints = append(n.constraints, expression{constraint.Canonical(text), set})
	}
	if v.ManagedBySkep() {
		n.manager = skeplabel.WantsClusterSocket(spec.GetTask())
		n.skepLabel = cmp.Or(
			when(skeplabel.RunOf(spec.GetAnnotations()) != nil, skeplabel.Run),
			when(skeplabel.HasPublish(spec.GetAnnotations()), skeplabel.Publish),
			when(n.manager || skeplabel.WantsReadSocket(spec.GetTask()), skeplabel.Socket),
		)
	}
	// The managers' flags decide whether a task waits for its data, so only its status can tell.
	if extension.CauseOf(t.Error) == extension.WaitsForVolume {
		for _, m := range localvolume.MountsOfSlot(&swarmv1.Service{Id: s.ID, Spec: spec}, uint64(max(t.Slot, 0))) {
			i := slices.IndexFunc(v.Volumes, func(v *model.Volume) bool { return v.Name == m.Name && v.Status != nil })
			if i >= 0 && v.Volumes[i].Status.Current != nil {
				n.volumes = append(n.volumes, v.Volumes[i])
			}
		}
	}
	return n
}

// lacksOf returns what a node is known to lack. A node without lacks may still be unsuitable.
func (n *needs) lacksOf(node *model.Node) []Lack {
	return slices.Concat(availabilityLacks(node), n.attributeLacks(node), n.roomLacks(node), n.taskLacks(node),
		n.volumeLacks(node))
}

func availabilityLacks(node *model.Node) (all []Lack) {
	if node.Health() != model.Healthy {
		all = append(all, Lack{Needs: "a node that is ready", Has: node.State})
	}
	if node.Availability != "active" {
		has := cmp.Or(when(node.Availability == "drain", "drained"), "paused")
		all = append(all, Lack{Needs: "an active node", Has: has, remedy: activateNode})
	}
	return all
}

func (n *needs) attributeLacks(node *model.Node) (all []Lack) {
	target := node.ConstraintTarget()
	for _, c := range n.constraints {
		if c.set.Match(target) {
			continue
		}
		has := cmp.Or(constraint.Attribute(c.text, target), "not set")
		l := Lack{Needs: c.text, Has: has, remedy: changeConstraints}
		if constraint.IsOnNodeLabel(c.text) {
			l.remedy = labelNode
		}
		all = append(all, l)
	}
	platforms := n.spec.GetTask().GetPlacement().GetPlatforms()
	if !constraint.RunsOn(platforms, target.GetDescription().GetPlatform()) {
		has := cmp.Or(node.Platform, "unknown")
		all = append(all, Lack{Needs: "the platform " + platformsText(platforms), Has: has})
	}
	if n.skepLabel != "" && !node.Skep {
		all = append(all, Lack{Needs: "skep, for the label " + n.skepLabel, Has: "a plain Docker Engine"})
	}
	if n.manager && !node.Manager {
		all = append(all, Lack{Needs: "a manager, for " + skeplabel.Socket + "=cluster", Has: "worker"})
	}
	return all
}

func (n *needs) roomLacks(node *model.Node) (all []Lack) {
	wanted := n.spec.GetTask().GetResources().GetReservations()
	// The reservations of other stacks are hidden from some users.
	bound := when(!n.view.User.SeesAll(), "at most ")
	// Reservations are sums of fractions, so 2 CPUs may be 1.9999.
	freeCPUs := max(0, math.Round((node.CPUs-node.ReservedCPUs)*1e6)/1e6)
	if cpus := float64(wanted.GetNanoCpus()) / 1e9; cpus > freeCPUs+1e-6 {
		has := fmt.Sprintf("%s%.4g of %.4g unreserved", bound, freeCPUs, node.CPUs)
		all = append(all, Lack{Needs: cpuText(cpus), Has: has, remedy: changeReservations, amount: freeCPUs})
	}
	if memory, free := wanted.GetMemoryBytes(), max(0, node.Memory-node.ReservedMemory); memory > free {
		size := func(n int64) string { return units.BytesSize(float64(n)) }
		all = append(all, Lack{
			Needs: size(memory) + " of memory", Has: bound + size(free) + " of " + size(node.Memory) + " unreserved",
			remedy: changeReservations, amount: float64(free),
		})
	}
	return all
}

// taskLacks returns the conflicts with the tasks that a node has already.
func (n *needs) taskLacks(node *model.Node) (all []Lack) {
	isPlaced := func(t *model.Task) bool {
		return t.Service != nil && t.Active() && t.State != "new" && t.State != "pending"
	}
	for _, port := range n.service.HostPorts {
		uses := func(t *model.Task) bool { return isPlaced(t) && slices.Contains(t.Service.HostPorts, port) }
		if i := slices.IndexFunc(node.Tasks, uses); i >= 0 {
			all = append(all, Lack{Needs: "the port " + port, Has: "in use by " + node.Tasks[i].Service.Name})
		}
	}
	most, here := int(n.spec.GetTask().GetPlacement().GetMaxReplicas()), 0
	if most <= 0 {
		return all
	}
	for _, t := range node.Tasks {
		if isPlaced(t) && t.Service.ID == n.service.ID {
			here++
		}
	}
	if here >= most {
		all = append(all, Lack{
			Needs: "at most " + count(most, "replica") + " on a node", Has: count(here, "replica") + " already",
			amount: float64(here),
		})
	}
	return all
}

func (n *needs) volumeLacks(node *model.Node) (all []Lack) {
	for _, v := range n.volumes {
		what := "the data of the volume " + v.Name
		switch at := v.Status.Current.Node; {
		case v.Status.State == localvolume.Missing:
			all = append(all, Lack{Needs: what, Has: "it is gone from " + at.String()})
		case at.ID != node.ID:
			all = append(all, Lack{Needs: what, Has: "it is on " + at.String()})
		}
	}
	return all
}
