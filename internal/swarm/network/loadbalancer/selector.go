package loadbalancer

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
)

// maxSlots limits the chains in a table: there is one for each number of backends.
const maxSlots = 256

// selector is the name prefix of the sets and chains that select a random backend; see the
// package's description.
type selector string

func (w selector) sizes() string { return string(w) + "-sizes" }
func (w selector) slots() string { return string(w) + "-slots" }

func (w selector) chain(size int) string { return string(w) + "-" + strconv.Itoa(size) }

// elements returns the set elements for a key and its backends.
func (w selector) elements(key string, values []string) []element {
	all := make([]element, 0, len(values)+1)
	all = append(all, element{w.sizes(), key, number(len(values))})
	for slot, value := range values {
		all = append(all, element{w.slots(), key + number(slot), value})
	}
	return all
}

// values is the inverse of elements for all keys, for any order of the elements. It omits keys that lack a slot.
func (w selector) values(all []element) map[string][]string {
	found := make(map[string][]string)
	for _, e := range all {
		if e.set == w.sizes() {
			found[e.key] = make([]string, toNumber(e.value))
		}
	}
	for _, e := range all {
		if e.set != w.slots() {
			continue
		}
		key, slot := e.key[:len(e.key)-4], toNumber(e.key[len(e.key)-4:])
		if values := found[key]; slot < len(values) {
			values[slot] = e.value
		}
	}
	maps.DeleteFunc(found, func(_ string, values []string) bool { return slices.Contains(values, "") })
	return found
}

// limitBackends returns all backends, or maxSlots of them that are random but the same for the
// same seed. Each namespace has its own seed, so that together they use all backends of a very
// large service.
func limitBackends[T comparable](seed maphash.Seed, all []T) []T {
	if len(all) <= maxSlots {
		return all
	}
	some := slices.Clone(all)
	slices.SortFunc(some, func(a, b T) int {
		return cmp.Compare(maphash.Comparable(seed, a), maphash.Comparable(seed, b))
	})
	return some[:maxSlots]
}

// number encodes n in the machine's byte order, as the kernel's random numbers are.
func number(n int) string {
	return string(binary.NativeEndian.AppendUint32(nil, uint32(n)))
}

func toNumber(s string) int {
	return int(binary.NativeEndian.Uint32([]byte(s)))
}
