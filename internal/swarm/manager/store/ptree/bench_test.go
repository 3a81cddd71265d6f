package ptree_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/skep/skep/internal/swarm/manager/store/ptree"
)

// BenchmarkFind looks up random items in a set that fits into the processor's caches, and in one that
// does not.
func BenchmarkFind(b *testing.B) {
	for _, size := range []int{10_000, 2_000_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			var set ptree.Set
			items := make([]ptree.Item, size)
			for i := range items {
				items[i] = ptree.Item{Head: rand.Uint64(), Value: uint64(i)}
				set.Insert(1, items[i], nil)
			}
			for i := 0; b.Loop(); i++ {
				if _, ok := set.Find(items[i%size], nil); !ok {
					b.Fatal("an item is missing")
				}
			}
		})
	}
}
