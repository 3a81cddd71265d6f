package nodeset

import (
	"hash/maphash"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// classes groups nodes with the same labels, role, platform and plugins. Requirements on these
// attributes are evaluated once per class.
type classes struct {
	seed maphash.Seed
	// examples contains one node of each class.
	examples []*swarmv1.Node
	byHash   map[uint64]int32
	// generation changes when the classes are rebuilt, which invalidates cached results.
	generation uint64
}

// renew discards all classes.
func (c *classes) renew() {
	c.seed = maphash.MakeSeed()
	c.examples, c.byHash = nil, map[uint64]int32{}
	c.generation++
}

// of returns the class of n, and creates it if needed. Hash collisions are resolved by linear probing.
func (c *classes) of(n *swarmv1.Node) int32 {
	for h := c.hash(n); ; h++ {
		class, known := c.byHash[h]
		if !known {
			class = int32(len(c.examples))
			c.byHash[h] = class
			c.examples = append(c.examples, n)
			return class
		}
		if alike(c.examples[class], n) {
			return class
		}
	}
}

func (c *classes) hash(n *swarmv1.Node) uint64 {
	d := n.GetDescription()
	h := c.labels(n.GetSpec().GetAnnotations().GetLabels())
	h = h*31 + c.labels(d.GetEngine().GetLabels())
	h = h*31 + maphash.String(c.seed, d.GetPlatform().GetOs())
	h = h*31 + maphash.String(c.seed, d.GetPlatform().GetArchitecture())
	for _, p := range d.GetEngine().GetPlugins() {
		h = h*31 + maphash.String(c.seed, p.GetName())
	}
	return h*31 + uint64(n.GetRole())
}

// labels returns a hash that does not depend on the order of the labels.
func (c *classes) labels(labels map[string]string) (h uint64) {
	for name, value := range labels {
		h += (maphash.String(c.seed, name) ^ 0x9e3779b97f4a7c15) * (maphash.String(c.seed, value) | 1)
	}
	return h
}

// alike reports whether two nodes belong to the same class.
func alike(a, b *swarmv1.Node) bool {
	da, db := a.GetDescription(), b.GetDescription()
	return a.GetRole() == b.GetRole() &&
		maps.Equal(a.GetSpec().GetAnnotations().GetLabels(), b.GetSpec().GetAnnotations().GetLabels()) &&
		maps.Equal(da.GetEngine().GetLabels(), db.GetEngine().GetLabels()) &&
		da.GetPlatform().GetOs() == db.GetPlatform().GetOs() &&
		da.GetPlatform().GetArchitecture() == db.GetPlatform().GetArchitecture() &&
		(da.GetEngine() == nil) == (db.GetEngine() == nil) &&
		slices.EqualFunc(da.GetEngine().GetPlugins(), db.GetEngine().GetPlugins(), func(p, q *swarmv1.PluginDescription) bool {
			return p.GetType() == q.GetType() && p.GetName() == q.GetName()
		})
}

// Same reports whether two versions of a node are equivalent for scheduling.
func Same(a, b *swarmv1.Node) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	return a.GetStatus().GetState() == b.GetStatus().GetState() &&
		a.GetStatus().GetAddr() == b.GetStatus().GetAddr() &&
		a.GetRole() == b.GetRole() &&
		(a.GetSpec() == b.GetSpec() || proto.Equal(a.GetSpec(), b.GetSpec())) &&
		(a.GetDescription() == b.GetDescription() || proto.Equal(a.GetDescription(), b.GetDescription()))
}
