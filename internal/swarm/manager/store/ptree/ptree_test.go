package ptree_test

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/manager/store/ptree"
	"github.com/skep/skep/internal/testing/longtest"
)

type snapshot struct {
	backwards bool // sort equal heads in descending order
	set       ptree.Set
	array     ptree.Array[int]
	want      map[int]bool
}

func TestCollections_matchAMapAndKeepOldCopies(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		now := snapshot{backwards: rapid.Bool().Draw(t, "backwards"), want: map[int]bool{}}
		var old []snapshot
		edit := ptree.Edit(1)
		highest := rapid.SampledFrom([]int{20, 300, 5000}).Draw(t, "highest")
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			from := rapid.IntRange(0, highest).Draw(t, "from")
			count := rapid.IntRange(1, highest/4+1).Draw(t, "count")
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0: // in order
				for i := from; i < from+count; i++ {
					now.insert(edit, i)
				}
			case 1: // not in order
				for i := range count {
					now.insert(edit, (from+i*7919)%(highest+1))
				}
			case 2:
				for i := from; i < from+count; i++ {
					now.delete(t, edit, i)
				}
			case 3:
				for i := range count {
					now.delete(t, edit, (from+i*7919)%(highest+1))
				}
			case 4:
				kept := now
				kept.want = map[int]bool{}
				for i := range now.want {
					kept.want[i] = true
				}
				old = append(old, kept)
				edit++
			}
		}
		for _, s := range append(old, now) {
			s.check(t, rapid.IntRange(0, highest).Draw(t, "look from"))
		}
	})
}

// Nodes share their items with earlier ones, which must not keep whole earlier trees alive.
func TestSet_freesEarlierVersions(t *testing.T) {
	const items = 100_000
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var set ptree.Set
	random := rand.New(rand.NewPCG(1, 2))
	for i := range items {
		set.Insert(ptree.Edit(1+i/100), ptree.Item{Head: random.Uint64()}, nil)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if size := (int(after.HeapAlloc) - int(before.HeapAlloc)) / set.Len(); size > 32 {
		t.Errorf("the set needs %d bytes for each item, want at most 32", size)
	}
	runtime.KeepAlive(set)
}

// item returns an item that shares its head with some others.
func item(i int) ptree.Item { return ptree.Item{Head: uint64(i / 7), Value: uint64(i)} }

func (s *snapshot) order(i int) ptree.Order {
	if !s.backwards {
		return nil
	}
	return func(value uint64) int { return i - int(value) }
}

func (s *snapshot) compare(a, b int) int {
	if s.backwards && a/7 == b/7 {
		return b - a
	}
	return a - b
}

func (s *snapshot) insert(edit ptree.Edit, i int) {
	s.set.Insert(edit, item(i), s.order(i))
	if s.want[i] {
		s.array.Put(edit, uint64(i), -i)
	} else {
		s.array.Add(edit, uint64(i), -i)
	}
	s.want[i] = true
}

func (s *snapshot) delete(t *rapid.T, edit ptree.Edit, i int) {
	if s.set.Delete(edit, item(i), s.order(i)) != s.want[i] {
		t.Fatalf("Delete(%d) = %v", i, !s.want[i])
	}
	if s.want[i] {
		s.array.Delete(edit, uint64(i))
	}
	delete(s.want, i)
}

func (s *snapshot) check(t *rapid.T, from int) {
	var want []int
	for i := range s.want {
		want = append(want, i)
		if found, ok := s.set.Find(item(i), s.order(i)); !ok || found != item(i) {
			t.Fatalf("Find(%d) = %v, %v", i, found, ok)
		}
		if got := s.array.Get(uint64(i)); got != -i {
			t.Fatalf("Get(%d) = %d", i, got)
		}
	}
	slices.SortFunc(want, s.compare)
	var got []int
	s.set.All(func(i ptree.Item) bool { got = append(got, int(i.Value)); return true })
	if !slices.Equal(got, want) || s.set.Len() != len(want) {
		t.Fatalf("All has %v, Len %d; want %v", got, s.set.Len(), want)
	}
	start, _ := slices.BinarySearchFunc(want, from, s.compare)
	got = nil
	s.set.From(item(from), s.order(from), func(i ptree.Item) bool { got = append(got, int(i.Value)); return len(got) < 40 })
	if part := want[start:min(start+40, len(want))]; !slices.Equal(got, part) {
		t.Fatalf("From(%d) has %v, want %v", from, got, part)
	}
}
