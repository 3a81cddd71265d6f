package idset_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/manager/allocator/idset"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestAllocate_reusesReleasedNumbersLast(t *testing.T) {
	s := idset.New(10, 13)
	for _, want := range []uint64{10, 11} {
		if n, ok := s.Allocate(); !ok || n != want {
			t.Fatalf("got %d, %v; want %d", n, ok, want)
		}
	}
	s.Free(10)
	s.Free(11)
	for _, want := range []uint64{12, 13, 10, 11} {
		if n, ok := s.Allocate(); !ok || n != want {
			t.Fatalf("got %d, %v; want %d", n, ok, want)
		}
	}
	if n, ok := s.Allocate(); ok {
		t.Errorf("Allocate on an exhausted set: got %d, want none", n)
	}
}

func TestAllocate_failsForAnEmptyRange(t *testing.T) {
	if n, ok := idset.New(5, 4).Allocate(); ok {
		t.Errorf("got %d", n)
	}
}

// The reference implementation is a map and a linear search.
func TestSet_isLikeAMap(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		first := rapid.Uint64Range(0, 130).Draw(t, "first")
		last := first + rapid.Uint64Range(0, 200).Draw(t, "size")
		s, held, next := idset.New(first, last), map[uint64]bool{}, first
		take := func() (uint64, bool) {
			for range last - first + 1 {
				n := next
				if next++; next > last {
					next = first
				}
				if !held[n] {
					return n, true
				}
			}
			return 0, false
		}
		number := rapid.Uint64Range(0, last+70)
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				for range rapid.IntRange(1, 40).Draw(t, "times") {
					want, there := take()
					if got, ok := s.Allocate(); ok != there || got != want {
						t.Fatalf("got %d, %v; want %d, %v", got, ok, want, there)
					}
					held[want] = held[want] || there
				}
			},
			"hold": func(t *rapid.T) {
				n := number.Draw(t, "n")
				if s.Reserve(n) == held[n] {
					t.Fatalf("Reserve(%d) returned the wrong result for a number that is in use: %v", n, held[n])
				}
				held[n] = true
			},
			"free": func(t *rapid.T) {
				n := number.Draw(t, "n")
				s.Free(n)
				held[n] = false
			},
			"": func(t *rapid.T) {
				n := number.Draw(t, "n")
				if s.InUse(n) != held[n] {
					t.Fatalf("InUse(%d) = %v, want %v", n, !held[n], held[n])
				}
			},
		})
	})
}
