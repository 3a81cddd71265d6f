package runoptions

import (
	"cmp"
	"slices"
	"strings"
)

// String returns the policy as ParsePolicy reads it, with sorted names.
func (p Policy) String() string {
	if p.none {
		return "none"
	}
	names := slices.Compact(slices.Sorted(slices.Values(p.allowed)))
	return cmp.Or(strings.Join(names, ","), "all")
}
