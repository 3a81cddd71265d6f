package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// newTestCluster returns a cluster that consists only of a node set with n engines that never
// change.
func newTestCluster(n int) (c *Cluster, members []*Member) {
	c = &Cluster{roster: newNodeSet(), reserved: map[*Reservation]struct{}{}}
	for i := range n {
		m := &Member{Engine: new(engine.Engine)}
		members = append(members, m)
		c.roster.put(m, &placement.Node{ID: fmt.Sprint(i), Name: fmt.Sprintf("n%04d", i), Health: 100})
	}
	return c, members
}

func testPolicy(t testing.TB) *placement.Policy {
	t.Helper()
	p, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The order of the nodes does not matter, only which nodes are in the set.
func TestNodeSet_containsTheLatestNodes(t *testing.T) {
	c, members := newTestCluster(20)
	r := &c.roster
	wanted := map[*Member]*placement.Node{}
	for i, m := range r.members {
		wanted[m] = r.nodes[i]
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		m := members[random.IntN(len(members))]
		if random.IntN(2) == 0 {
			r.remove(m)
			delete(wanted, m)
		} else {
			wanted[m] = &placement.Node{}
			r.put(m, wanted[m])
		}
		if len(r.nodes) != len(wanted) || len(r.members) != len(wanted) || len(r.indexes) != len(wanted) {
			t.Fatalf("%d nodes, %d members, %d places, want %d of each", len(r.nodes), len(r.members), len(r.indexes), len(wanted))
		}
		for i, m := range r.members {
			if r.nodes[i] != wanted[m] || r.indexes[m] != i {
				t.Fatal("a member has another's node")
			}
		}
	}
}

func TestNodeSet_removesEnginesThatLeft(t *testing.T) {
	c, members := newTestCluster(2)
	members[0].removed.Store(true)
	c.roster.remove(members[0])
	c.roster.mark(members[0]) // as for a reservation that is released later
	if len(c.roster.outdated) != 0 || slices.Contains(c.roster.members, members[0]) {
		t.Error("it is still there")
	}
}

func TestBest_choosesAmongTheGivenEngines(t *testing.T) {
	c, members := newTestCluster(5)
	only := map[*engine.Engine]bool{members[3].Engine: true, members[4].Engine: true}
	for range 2 { // the second time with leftovers of the first
		if got, err := c.best(testPolicy(t), only, &placement.Request{}); err != nil || got != members[3] {
			t.Errorf("got %v, %v", got, err)
		}
	}
	if got, err := c.best(testPolicy(t), nil, &placement.Request{}); err != nil || got != members[0] {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := c.best(testPolicy(t), map[*engine.Engine]bool{}, &placement.Request{}); err == nil {
		t.Error("there is one, where none may be chosen")
	}
}

func TestBest_allocationsDoNotGrowWithEngines(t *testing.T) {
	c, members := newTestCluster(1000)
	half := map[*engine.Engine]bool{}
	for _, m := range members[:500] {
		half[m.Engine] = true
	}
	p := testPolicy(t)
	for name, only := range map[string]map[*engine.Engine]bool{"all": nil, "half of them": half} {
		got := testing.AllocsPerRun(20, func() {
			if _, err := c.best(p, only, &placement.Request{Memory: 0}); err != nil {
				t.Fatal(err)
			}
		})
		if got > 2 {
			t.Errorf("%v allocations to choose among %s", got, name)
		}
	}
}

func BenchmarkBest(b *testing.B) {
	for _, n := range []int{10, 1000, 10_000} {
		b.Run(fmt.Sprintf("engines=%d", n), func(b *testing.B) {
			c, _ := newTestCluster(n)
			p := testPolicy(b)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := c.best(p, nil, &placement.Request{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
