package placement

import (
	"math"
	"strconv"
	"strings"

	"github.com/docker/go-units"
)

// resourceFilter selects nodes with enough free CPU and memory. It is always the last filter,
// and users cannot disable it.
type resourceFilter struct{ overcommit overcommit }

const noResources = "no resources available to schedule container"

func (resourceFilter) name() string { return "resources" }

func (f resourceFilter) admits(n *Node, q *query) bool {
	if q.CPU <= 0 && q.Memory <= 0 {
		return true
	}
	cpu, memory := f.free(n)
	return fits(q.CPU, cpu) && fits(q.Memory, memory)
}

// fits reports whether the requested amount is free. A request for nothing always fits, even on
// an overloaded node.
func fits(asked, free int64) bool { return asked <= 0 || asked <= free }

// free returns the unreserved nano-CPUs and bytes of a node, negative if it is overloaded.
func (f resourceFilter) free(n *Node) (cpu, memory int64) {
	cpu, memory = f.overcommit.capacity(n)
	return saturatingSub(cpu, n.UsedCPU), saturatingSub(memory, n.UsedMemory)
}

func (resourceFilter) conditions(*query) []string { return nil }

func (f resourceFilter) reason(n *Node, q *query) string {
	cpu, memory := f.free(n)
	switch {
	case fits(q.CPU, cpu):
		return "not enough free memory"
	case fits(q.Memory, memory):
		return "not enough free CPU"
	default:
		return "not enough free CPU and memory"
	}
}

// shortage describes the requested resources and the most that is free on any of the nodes.
func (f resourceFilter) shortage(nodes []*Node, q *query) string {
	var asked, best []string
	apart := true // CPU and memory are each available, but not on the same node
	if q.CPU > 0 {
		n, most := mostFree(nodes, func(n *Node) int64 { cpu, _ := f.free(n); return cpu })
		asked = append(asked, cpus(q.CPU))
		best = append(best, cpus(most)+" ("+truncate(n.Name)+")")
		apart = apart && fits(q.CPU, most)
	}
	if q.Memory > 0 {
		n, most := mostFree(nodes, func(n *Node) int64 { _, memory := f.free(n); return memory })
		wanted, left := size(q.Memory), size(most)
		if wanted == left && q.Memory != most {
			wanted, left = exactSize(q.Memory), exactSize(most)
		}
		asked = append(asked, wanted+" of memory")
		best = append(best, left+" of memory ("+truncate(n.Name)+")")
		apart = apart && fits(q.Memory, most)
	}
	text := noResources + ": asked for " + strings.Join(asked, " and ") +
		", the most that is free on a node is " + strings.Join(best, " and ")
	if apart {
		text += ", but no node has both"
	}
	return text
}

// mostFree returns the node with the most free resources and the amount, which is at least 0.
// Ties are resolved by name.
func mostFree(nodes []*Node, free func(*Node) int64) (*Node, int64) {
	best, most := nodes[0], free(nodes[0])
	for _, n := range nodes[1:] {
		if left := free(n); left > most || left == most && compareNodes(n, best) < 0 {
			best, most = n, left
		}
	}
	return best, max(most, 0)
}

// overcommit is the fraction of a machine's resources that can be reserved in addition to its
// capacity: 0.05 means 5 % more. It is finite and larger than -1.
type overcommit float64

func (o overcommit) capacity(n *Node) (cpu, memory int64) {
	return o.of(n.CPU), o.of(n.Memory)
}

// of returns base plus the overcommit. Only the overcommit is computed in floating point, so
// that base keeps its precision, and it is rounded, so that 0.29 of 100 is 29.
func (o overcommit) of(base int64) int64 {
	if base <= 0 {
		return 0
	}
	extra := math.Round(float64(base) * float64(o))
	// math.MaxInt64 has no exact float64 representation; 1<<63 is the next larger float64.
	if extra >= 1<<63 || int64(extra) > math.MaxInt64-base {
		return math.MaxInt64
	}
	return max(base+int64(extra), 0)
}

func saturatingSub(a, b int64) int64 {
	switch {
	case b < 0 && a > math.MaxInt64+b:
		return math.MaxInt64
	case b > 0 && a < math.MinInt64+b:
		return math.MinInt64
	default:
		return a - b
	}
}

func cpus(nano int64) string {
	s := strconv.FormatFloat(float64(nano)/1e9, 'f', -1, 64)
	if nano == 1e9 {
		return s + " CPU"
	}
	return s + " CPUs"
}

// size formats n bytes in the largest unit in which the value is at least 1.
func size(n int64) string {
	return units.CustomSize("%.4g %s", float64(n), 1024, []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"})
}

func exactSize(n int64) string { return strconv.FormatInt(n, 10) + " B" }
