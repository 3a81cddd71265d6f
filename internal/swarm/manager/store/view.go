package store

import (
	"iter"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store/ptree"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// View is an immutable snapshot of the store. Reading it needs no locks or copies. The returned
// objects must not be modified.
type View struct {
	version uint64
	// A number from the last applied entry that changed something. See entry.
	state uint64
	// Whether Docker's managers may be members; see extension.InTakeover.
	takeover bool
	// Fields of a snapshot that this version doesn't know.
	unknown []byte

	Nodes      Nodes
	Services   Services
	Tasks      Tasks
	Networks   Named[*swarmv1.Network]
	Clusters   Named[*swarmv1.Cluster]
	Secrets    Named[*swarmv1.Secret]
	Configs    Named[*swarmv1.Config]
	Resources  Resources
	Extensions Named[*swarmv1.Extension]
	Volumes    Volumes
}

// Version returns the version of the last transaction.
func (v *View) Version() uint64 { return v.version }

// InTakeover reports whether Docker Engines and skep may manage the swarm together.
func (v *View) InTakeover() bool { return v.takeover }

// IsRefusedEngine reports whether n is a Docker Engine that has presented the manager's token outside a
// takeover. It gets its certificate, and thus its node, before Raft refuses it and it gives up.
func (v *View) IsRefusedEngine(n *swarmv1.Node) bool {
	return extension.Stock(n) && n.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER && !v.takeover
}

// Cluster returns the only cluster object, or nil if there is none yet.
func (v *View) Cluster() *swarmv1.Cluster {
	for c := range v.Clusters.All() {
		return c
	}
	return nil
}

func (v *View) updateTakeover() {
	v.takeover = false
	for c := range v.Clusters.All() {
		v.takeover = v.takeover || extension.InTakeover(c)
	}
}

// Table holds all objects of one kind.
type Table[T Object] struct{ *table[T] }

// Get returns nil if there is no object with that ID.
func (t Table[T]) Get(id string) T {
	o, _ := t.get(id)
	return o
}

func (t Table[T]) Len() int { return t.ids.Len() }

// All yields all objects in the order of their IDs.
func (t Table[T]) All() iter.Seq[T] {
	return func(yield func(T) bool) {
		t := t.snapshot()
		t.ids.All(func(e ptree.Item) bool { return yield(t.rows.Get(e.Value)) })
	}
}

// Unordered yields all objects. It suits scans of large tables better than All: it reads objects in
// the order of their creation, which is about that of their memory.
func (t Table[T]) Unordered() iter.Seq[T] {
	return func(yield func(T) bool) {
		t := t.snapshot()
		t.rows.All(func(o T) bool { return o.GetId() == "" || yield(o) })
	}
}

// Prefix yields the objects whose IDs start with id, in order.
func (t Table[T]) Prefix(id string) iter.Seq[T] {
	return func(yield func(T) bool) {
		t := t.snapshot()
		t.ids.From(ptree.Item{Head: headOf(id)}, t.order(id), func(e ptree.Item) bool {
			o := t.rows.Get(e.Value)
			return strings.HasPrefix(o.GetId(), id) && yield(o)
		})
	}
}

// Named is a table whose objects have unique, case-insensitive names.
type Named[T Object] struct{ Table[T] }

// ByName returns nil if there is no object with that name.
func (t Named[T]) ByName(name string) T {
	o, _ := t.named(name)
	return o
}

// Find returns the object with that ID, else the one with that name, else nil.
func (t Named[T]) Find(ref string) T {
	if o, ok := t.get(ref); ok {
		return o
	}
	return t.ByName(ref)
}

// NamePrefix yields the objects whose names start with prefix, in the order of their IDs. It scans
// the whole table.
func (t Named[T]) NamePrefix(prefix string) iter.Seq[T] {
	return func(yield func(T) bool) {
		prefix := strings.ToLower(prefix)
		for o := range t.All() {
			if strings.HasPrefix(strings.ToLower(Annotations(o).GetName()), prefix) && !yield(o) {
				return
			}
		}
	}
}

type Nodes struct{ Table[*swarmv1.Node] }

func (t Nodes) ByHostname(name string) iter.Seq[*swarmv1.Node] {
	return t.by(nodeHostname, key{text: name})
}

func (t Nodes) ByRole(role swarmv1.NodeRole) iter.Seq[*swarmv1.Node] {
	return t.by(nodeRole, key{number: uint64(role)})
}

func (t Nodes) ByMembership(m swarmv1.NodeSpec_Membership) iter.Seq[*swarmv1.Node] {
	return t.by(nodeMembership, key{number: uint64(m)})
}

func (t Nodes) ByState(state swarmv1.NodeStatus_State) iter.Seq[*swarmv1.Node] {
	return t.by(nodeState, key{number: uint64(state)})
}

type Services struct{ Named[*swarmv1.Service] }

// ByNetwork yields the services whose spec attaches them to a network.
func (t Services) ByNetwork(id string) iter.Seq[*swarmv1.Service] {
	return t.by(serviceNetwork, key{text: id})
}

func (t Services) BySecret(id string) iter.Seq[*swarmv1.Service] {
	return t.by(serviceSecret, key{text: id})
}

func (t Services) ByConfig(id string) iter.Seq[*swarmv1.Service] {
	return t.by(serviceConfig, key{text: id})
}

type Tasks struct{ Table[*swarmv1.Task] }

func (t Tasks) ByService(id string) iter.Seq[*swarmv1.Task] {
	return t.by(taskService, key{text: id})
}

// BySlot yields the present and past tasks of one replica of a service.
func (t Tasks) BySlot(serviceID string, slot uint64) iter.Seq[*swarmv1.Task] {
	return t.at(taskService, key{text: serviceID}, slot)
}

// ByNode yields the tasks of a node. An empty ID yields the tasks without a node, by a scan.
func (t Tasks) ByNode(id string) iter.Seq[*swarmv1.Task] {
	return t.by(taskNode, key{text: id})
}

// ByNetwork yields the tasks that are attached to a network, or whose spec requests it.
func (t Tasks) ByNetwork(id string) iter.Seq[*swarmv1.Task] {
	return t.by(taskNetwork, key{text: id})
}

type Resources struct{ Named[*swarmv1.Resource] }

func (t Resources) ByKind(kind string) iter.Seq[*swarmv1.Resource] {
	return t.by(resourceKind, key{text: kind})
}

type Volumes struct{ Named[*swarmv1.Volume] }

func (t Volumes) ByGroup(group string) iter.Seq[*swarmv1.Volume] {
	return t.by(volumeGroup, key{text: group})
}

func (t Volumes) ByDriver(driver string) iter.Seq[*swarmv1.Volume] {
	return t.by(volumeDriver, key{text: driver})
}
