package placement

import (
	"cmp"
	"strings"
)

// ranker is a scheduling strategy. It ranks suitable nodes by weight, then count, both in
// ascending order, then by name. The result for a node must not depend on other nodes.
type ranker interface {
	name() string
	weigh(n *Node, q *query) (weight float64, count int)
}

// candidate is a node with its rank.
type candidate struct {
	node   *Node
	weight float64
	count  int
}

// compareCandidates sorts the better candidate first.
func compareCandidates(a, b candidate) int {
	switch {
	case a.weight < b.weight:
		return -1
	case a.weight > b.weight:
		return 1
	case a.count != b.count:
		return cmp.Compare(a.count, b.count)
	default:
		return compareNodes(a.node, b.node)
	}
}

// compareNodes resolves ties.
func compareNodes(a, b *Node) int {
	if order := strings.Compare(a.Name, b.Name); order != 0 {
		return order
	}
	return strings.Compare(a.ID, b.ID)
}

// healthWeight makes ten points of health equivalent to the CPU of a whole machine: a node with
// occasional failures is used only if there is no better one.
const healthWeight = 10

// load returns the utilization of a node after placing the request on it: the percentage of its
// CPU plus that of its memory. Resources that the request does not specify count the same on
// each node.
func load(o overcommit, n *Node, req *Request) float64 {
	cpu, memory := o.capacity(n)
	return share(n.UsedCPU, req.CPU, cpu) + share(n.UsedMemory, req.Memory, memory)
}

func share(used, asked, capacity int64) float64 {
	if asked <= 0 {
		return 100
	}
	return (float64(used) + float64(asked)) * 100 / float64(capacity)
}

// spread prefers the node with the lowest load, then the one with the fewest containers.
type spread struct{ overcommit overcommit }

func (spread) name() string { return "spread" }

func (s spread) weigh(n *Node, q *query) (weight float64, count int) {
	return load(s.overcommit, n, q.Request) - healthWeight*float64(n.Health), n.containers()
}

// binpack prefers the node with the highest load that still has room, then the one with the most
// containers, so that other nodes stay free for large containers.
type binpack struct{ overcommit overcommit }

func (binpack) name() string { return "binpack" }

func (b binpack) weigh(n *Node, q *query) (weight float64, count int) {
	return -load(b.overcommit, n, q.Request) - healthWeight*float64(n.Health), -n.containers()
}

// random ranks nodes randomly. The rank depends only on the request's seed and the node's ID, so
// that results are reproducible.
type random struct{}

func (random) name() string { return "random" }

func (random) weigh(n *Node, q *query) (weight float64, count int) {
	if q.Rand == nil {
		return 0, 0
	}
	return pseudoRandom(q.seed, n.ID), 0
}

// pseudoRandom returns a pseudo-random number in [0, 1): an FNV hash of the ID, initialized with the
// seed, followed by the final mixing steps of SplitMix64.
func pseudoRandom(seed uint64, id string) float64 {
	h := seed
	for i := range len(id) {
		h = (h ^ uint64(id[i])) * 0x100000001b3
	}
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return float64((h^h>>31)>>11) / (1 << 53)
}
