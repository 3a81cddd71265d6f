package control

import (
	"iter"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// filters are the filters that all kinds of objects support. An object must match one value of each
// filter. A filter without values matches everything.
type filters interface {
	GetNames() []string
	GetNamePrefixes() []string
	GetIdPrefixes() []string
	GetLabels() map[string]string
}

// table has the methods of a store table that list needs.
type table[T store.Object] interface {
	All() iter.Seq[T]
	Prefix(id string) iter.Seq[T]
}

// namedTable is a table with an index of names, which ignores case.
type namedTable[T store.Object] interface {
	table[T]
	ByName(name string) T
	NamePrefix(prefix string) iter.Seq[T]
}

// list returns the matching objects, sorted by ID. The first filter with an index selects the
// candidates; wanted checks all filters.
func list[T store.Object](t namedTable[T], f filters, wanted func(T) bool) []T {
	return selectSorted(namedCandidates(t, f), wanted)
}

func namedCandidates[T store.Object](t namedTable[T], f filters) iter.Seq[T] {
	if names := f.GetNames(); len(names) > 0 {
		return func(yield func(T) bool) {
			var none T
			for _, name := range names {
				if o := t.ByName(name); any(o) != any(none) && !yield(o) {
					return
				}
			}
		}
	}
	if prefixes := f.GetNamePrefixes(); len(prefixes) > 0 {
		return each(prefixes, t.NamePrefix)
	}
	return candidates(t, f)
}

func candidates[T store.Object](t table[T], f filters) iter.Seq[T] {
	if prefixes := f.GetIdPrefixes(); len(prefixes) > 0 {
		return each(prefixes, t.Prefix)
	}
	return t.All()
}

// each yields the objects that find returns for each key. An object may be yielded more than once.
func each[K, T any](keys []K, find func(K) iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, key := range keys {
			for o := range find(key) {
				if !yield(o) {
					return
				}
			}
		}
	}
}

// selectSorted returns the candidates for which wanted is true, without duplicates, sorted by ID.
func selectSorted[T store.Object](from iter.Seq[T], wanted func(T) bool) []T {
	var picked []T
	for o := range from {
		if wanted(o) {
			picked = append(picked, o)
		}
	}
	slices.SortFunc(picked, func(a, b T) int { return strings.Compare(a.GetId(), b.GetId()) })
	return slices.CompactFunc(picked, func(a, b T) bool { return a.GetId() == b.GetId() })
}

// matches reports whether an object with this ID and these annotations matches f.
func matches(f filters, id string, a *swarmv1.Annotations) bool {
	return anyOf(f.GetNames(), a.GetName()) &&
		anyPrefix(f.GetNamePrefixes(), a.GetName()) &&
		anyPrefix(f.GetIdPrefixes(), id) &&
		hasLabels(f.GetLabels(), a.GetLabels())
}

func anyOf[T comparable](wanted []T, have T) bool {
	return len(wanted) == 0 || slices.Contains(wanted, have)
}

func anyPrefix(wanted []string, have string) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, func(p string) bool { return strings.HasPrefix(have, p) })
}

// hasLabels reports whether all wanted labels are present; one without a value matches any value.
func hasLabels(wanted, have map[string]string) bool {
	for key, value := range wanted {
		if v, ok := have[key]; !ok || value != "" && v != value {
			return false
		}
	}
	return true
}
