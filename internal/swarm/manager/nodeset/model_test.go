package nodeset_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/testing/longtest"
)

// naive places by looking at every node and every task each time.
type naive struct {
	nodes  map[string]*swarmv1.Node
	held   []*swarmv1.Task
	failed []failure
	now    time.Time
}

type failure struct {
	node, service string
	version       uint64
	at            time.Time
}

func (m *naive) on(id string) (tasks []*swarmv1.Task) {
	for _, t := range m.held {
		if t.GetNodeId() == id {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

func runs(t *swarmv1.Task) bool { return t.GetDesiredState() <= swarmv1.TaskState_COMPLETE }

func (m *naive) tasks(id, service string) (n int) {
	for _, t := range m.on(id) {
		if runs(t) && (service == "" || t.GetServiceId() == service) {
			n++
		}
	}
	return n
}

func (m *naive) used(id string) (cpu, memory, gpu int64) {
	for _, t := range m.on(id) {
		r := t.GetSpec().GetResources().GetReservations()
		cpu, memory = cpu+r.GetNanoCpus(), memory+r.GetMemoryBytes()
		for _, g := range r.GetGeneric() {
			gpu += amountOf(g)
		}
	}
	return cpu, memory, gpu
}

func (m *naive) load(id string) float64 {
	has := m.nodes[id].GetDescription().GetResources()
	cpu, memory, _ := m.used(id)
	return float64(cpu)/float64(has.GetNanoCpus()) + float64(memory)/float64(has.GetMemoryBytes())
}

func gpus(n *swarmv1.Node) (sum int64) {
	for _, g := range n.GetDescription().GetResources().GetGeneric() {
		sum += amountOf(g)
	}
	return sum
}

func amountOf(g *swarmv1.GenericResource) int64 {
	if g.GetNamedResourceSpec() != nil {
		return 1
	}
	return g.GetDiscreteResourceSpec().GetValue()
}

// holds reports whether a task has a resource by this name.
func holds(t *swarmv1.Task, name string) bool {
	return slices.ContainsFunc(t.GetAssignedGenericResources(), func(g *swarmv1.GenericResource) bool {
		return g.GetNamedResourceSpec().GetValue() == name
	})
}

func (m *naive) fits(t *swarmv1.Task, id string) bool {
	n := m.nodes[id]
	if n.GetStatus().GetState() != swarmv1.NodeStatus_READY || n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE {
		return false
	}
	has, wants := n.GetDescription().GetResources(), t.GetSpec().GetResources().GetReservations()
	cpu, memory, gpu := m.used(id)
	if wants.GetNanoCpus() > 0 && cpu+wants.GetNanoCpus() > has.GetNanoCpus() ||
		wants.GetMemoryBytes() > 0 && memory+wants.GetMemoryBytes() > has.GetMemoryBytes() {
		return false
	}
	for _, g := range wants.GetGeneric() {
		if gpu+amountOf(g) > gpus(n) {
			return false
		}
		name := g.GetNamedResourceSpec().GetValue()
		if name != "" && slices.ContainsFunc(m.on(id), func(t *swarmv1.Task) bool { return holds(t, name) }) {
			return false
		}
	}
	if s, err := constraint.Parse(t.GetSpec().GetPlacement().GetConstraints()); err != nil || !s.Match(n) {
		return false
	}
	for _, other := range m.on(id) {
		for _, p := range t.GetEndpoint().GetSpec().GetPorts() {
			for _, q := range other.GetEndpoint().GetSpec().GetPorts() {
				if p.GetPublishedPort() == q.GetPublishedPort() {
					return false
				}
			}
		}
	}
	most := t.GetSpec().GetPlacement().GetMaxReplicas()
	return most == 0 || m.tasks(id, t.GetServiceId()) < int(most)
}

func (m *naive) trouble(t *swarmv1.Task, id string) int {
	n := 0
	for _, f := range m.failed {
		if f.node == id && f.service == t.GetServiceId() && f.version == t.GetSpecVersion().GetIndex() && m.now.Sub(f.at) < 5*time.Minute {
			n++
		}
	}
	if n < 5 {
		n = 0
	}
	if extension.DiskOf(m.nodes[id].GetDescription()) != extension.DiskOK {
		return 2*n + 1 // less than another failure
	}
	return 2 * n
}

// best goes down the preferences; "" if no node fits.
func (m *naive) best(t *swarmv1.Task, binpack bool, among []string, levels []string) string {
	if len(levels) > 0 {
		branches := map[string][]string{}
		for _, id := range among {
			value := constraint.Label(levels[0])(m.nodes[id])
			branches[value] = append(branches[value], id)
		}
		var best string
		var fewest int
		for _, branch := range branches {
			tasks := 0
			for _, id := range branch {
				tasks += m.tasks(id, t.GetServiceId())
			}
			first := m.best(t, binpack, branch, levels[1:])
			if first == "" {
				continue
			}
			if best == "" || cmp.Or(m.trouble(t, first)-m.trouble(t, best), tasks-fewest, m.compare(t, binpack, first, best)) < 0 {
				best, fewest = first, tasks
			}
		}
		return best
	}
	among = slices.DeleteFunc(slices.Clone(among), func(id string) bool { return !m.fits(t, id) })
	if len(among) == 0 {
		return ""
	}
	return slices.MinFunc(among, func(a, b string) int { return m.compare(t, binpack, a, b) })
}

func (m *naive) compare(t *swarmv1.Task, binpack bool, a, b string) int {
	if binpack {
		return cmp.Or(m.trouble(t, a)-m.trouble(t, b), cmp.Compare(m.load(b), m.load(a)), m.tasks(b, "")-m.tasks(a, ""), strings.Compare(a, b))
	}
	return cmp.Or(m.trouble(t, a)-m.trouble(t, b), m.tasks(a, t.GetServiceId())-m.tasks(b, t.GetServiceId()),
		m.tasks(a, "")-m.tasks(b, ""), cmp.Compare(m.load(a), m.load(b)), strings.Compare(a, b))
}

func drawNode(t *rapid.T, id string) *swarmv1.Node {
	number := func(name string, values ...int64) int64 { return rapid.SampledFrom(values).Draw(t, name) }
	n := &swarmv1.Node{
		Id:     id,
		Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_State(number("state", 1, 2, 2, 2, 2))},
		Spec: &swarmv1.NodeSpec{
			Availability: swarmv1.NodeSpec_Availability(number("availability", 0, 0, 0, 0, 2)),
			Annotations: &swarmv1.Annotations{Labels: map[string]string{
				"zone": rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone"), "rack": rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, "rack"),
			}},
		},
		Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{NanoCpus: number("cpu", 4, 8), MemoryBytes: number("memory", 4, 8)}},
	}
	if number("full disk", 0, 0, 0, 1) > 0 {
		plugins := []*swarmv1.PluginDescription{extension.DiskNearlyFull.Plugin()}
		n.Description.Engine = &swarmv1.EngineDescription{Plugins: plugins}
	}
	if gpus := number("gpus", 0, 0, 2); gpus > 0 {
		n.Description.Resources.Generic = []*swarmv1.GenericResource{discrete("gpu", gpus), named("gpu", "x"), named("gpu", "y")}
	}
	return n
}

func discrete(kind string, value int64) *swarmv1.GenericResource {
	return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
		DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: kind, Value: value},
	}}
}

func named(kind, value string) *swarmv1.GenericResource {
	return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
		NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: kind, Value: value},
	}}
}

// drawTask has few kinds of everything, so that tasks get into each other's way.
func drawTask(t *rapid.T, service string, version uint64) *swarmv1.Task {
	number := func(name string, values ...int64) int64 { return rapid.SampledFrom(values).Draw(t, name) }
	placement := &swarmv1.Placement{MaxReplicas: uint64(number("most", 0, 0, 0, 1, 2))}
	placement.Constraints = rapid.SampledFrom([][]string{nil, nil, {"node.labels.zone!=a"}, {"node.id!=n1"}}).Draw(t, "constraints")
	for _, key := range rapid.SampledFrom([][]string{nil, nil, {"node.labels.zone"}, {"node.labels.zone", "node.labels.rack"}}).Draw(t, "preferences") {
		placement.Preferences = append(placement.Preferences, &swarmv1.PlacementPreference{
			Preference: &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: key}},
		})
	}
	task := &swarmv1.Task{
		ServiceId: service, SpecVersion: &swarmv1.Version{Index: version},
		Spec: &swarmv1.TaskSpec{
			Placement: placement,
			Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{NanoCpus: number("cpu", 0, 0, 1, 3), MemoryBytes: number("memory", 0, 0, 1, 2)}},
		},
		Endpoint: &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{}},
	}
	if number("gpu", 0, 0, 0, 1) > 0 {
		task.Spec.Resources.Reservations.Generic = []*swarmv1.GenericResource{discrete("gpu", number("gpus", 1, 3))}
		if rapid.Bool().Draw(t, "by name") {
			task.Spec.Resources.Reservations.Generic = []*swarmv1.GenericResource{named("GPU", "y")}
		}
	}
	if port := number("port", 0, 0, 0, 80, 81); port > 0 {
		task.Endpoint.Spec.Ports = []*swarmv1.PortConfig{{PublishedPort: uint32(port), PublishMode: swarmv1.PortConfig_HOST}}
	}
	return task
}

func TestPlace_matchesThePlacementOfEachTaskAlone(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		f := nodeset.New()
		m := &naive{nodes: map[string]*swarmv1.Node{}, now: time.Unix(1e9, 0)}
		type group struct {
			task    *swarmv1.Task
			binpack bool
			asked   *nodeset.Group
			// No node took another task, but perhaps one of those that have changed since.
			full    bool
			changed []string
		}
		var groups []*group
		for i := range 4 {
			g := &group{task: drawTask(t, fmt.Sprint("service", i/2), uint64(i)), binpack: rapid.IntRange(0, 2).Draw(t, "binpack") == 0}
			strategy := nodeset.Spread
			if g.binpack {
				strategy = nodeset.Binpack
			}
			g.asked = nodeset.NewGroup(g.task, nil, strategy)
			groups = append(groups, g)
		}
		ids := []string{"n1", "n2", "n3", "n4", "n5", "n6", "n7"}
		for _, id := range ids {
			m.nodes[id] = drawNode(t, id)
			f.Update(m.nodes[id])
		}
		t.Repeat(map[string]func(*rapid.T){
			"a node comes": func(t *rapid.T) {
				id := fmt.Sprint("n", 1+len(ids))
				ids = append(ids, id)
				m.nodes[id] = drawNode(t, id)
				f.Update(m.nodes[id])
			},
			"a node changes": func(t *rapid.T) {
				id := rapid.SampledFrom(ids).Draw(t, "id")
				if m.nodes[id] == nil {
					t.Skip()
				}
				m.nodes[id] = drawNode(t, id)
				f.Update(m.nodes[id])
			},
			"a node goes": func(t *rapid.T) {
				id := rapid.SampledFrom(ids).Draw(t, "id")
				delete(m.nodes, id)
				f.Remove(id)
			},
			"a task ends": func(t *rapid.T) {
				if len(m.held) == 0 {
					t.Skip()
				}
				i := rapid.IntRange(0, len(m.held)-1).Draw(t, "which")
				f.Release(m.held[i].GetNodeId(), nodeset.AllocationOf(m.held[i]))
				m.held = slices.Delete(m.held, i, i+1)
			},
			"a task is to end": func(t *rapid.T) {
				if len(m.held) == 0 {
					t.Skip()
				}
				i := rapid.IntRange(0, len(m.held)-1).Draw(t, "which")
				f.Release(m.held[i].GetNodeId(), nodeset.AllocationOf(m.held[i]))
				m.held[i].DesiredState = swarmv1.TaskState_SHUTDOWN
				f.Allocate(m.held[i].GetNodeId(), nodeset.AllocationOf(m.held[i]))
			},
			"tasks fail": func(t *rapid.T) {
				g := rapid.SampledFrom(groups).Draw(t, "group")
				id := rapid.SampledFrom(ids).Draw(t, "id")
				if m.nodes[id] == nil {
					t.Skip()
				}
				for range rapid.IntRange(3, 6).Draw(t, "times") {
					version := g.task.GetSpecVersion().GetIndex()
					m.failed = append(m.failed, failure{id, g.task.GetServiceId(), version, m.now})
					f.Failed(id, g.task.GetServiceId(), version, m.now)
				}
			},
			"time passes": func(t *rapid.T) { m.now = m.now.Add(2 * time.Minute) },
			"tasks come": func(t *rapid.T) {
				g := rapid.SampledFrom(groups).Draw(t, "group")
				count := rapid.IntRange(1, 12).Draw(t, "count")
				changed := f.Changed()
				for _, g := range groups {
					g.changed = append(g.changed, changed...)
				}
				if !g.full {
					g.changed = nil
				} else if len(g.changed) == 0 {
					g.changed = []string{"none"}
				}
				places := f.Place(g.asked, count, m.now, g.changed...)
				g.full, g.changed = len(places) < count, nil
				var levels []string
				for _, p := range g.task.GetSpec().GetPlacement().GetPreferences() {
					levels = append(levels, p.GetSpread().GetSpreadDescriptor())
				}
				for i := range count {
					want := m.best(g.task, g.binpack, slices.Collect(maps.Keys(m.nodes)), levels)
					got := ""
					if i < len(places) {
						got = places[i].Node.GetId()
					}
					if got != want {
						t.Fatalf("task %d was placed on %q, want %q", i, got, want)
					}
					if want == "" {
						break
					}
					task := &swarmv1.Task{
						ServiceId: g.task.GetServiceId(), SpecVersion: g.task.GetSpecVersion(), Spec: g.task.GetSpec(), Endpoint: g.task.GetEndpoint(),
						NodeId: want, AssignedGenericResources: places[i].Generic,
					}
					m.held = append(m.held, task)
				}
				if rapid.Bool().Draw(t, "undo") {
					f.Undo(g.asked, places...)
					m.held = m.held[:len(m.held)-len(places)]
				}
			},
			"": func(t *rapid.T) { m.check(t) },
		})
	})
}

// check fails if two tasks have the same thing.
func (m *naive) check(t *rapid.T) {
	for id := range m.nodes {
		names := map[string]bool{}
		for _, task := range m.on(id) {
			var got int64
			for _, g := range task.GetAssignedGenericResources() {
				got += amountOf(g)
				if name := g.GetNamedResourceSpec().GetValue(); name != "" {
					if names[name] {
						t.Fatalf("two tasks on %s have the resource %s", id, name)
					}
					names[name] = true
				}
			}
			for _, g := range task.GetSpec().GetResources().GetReservations().GetGeneric() {
				if name := g.GetNamedResourceSpec().GetValue(); got != amountOf(g) || name != "" && !holds(task, name) {
					t.Fatalf("a task got %v for %v", task.GetAssignedGenericResources(), g)
				}
			}
		}
	}
}
