package stack

import (
	"maps"
	"slices"
	"strings"
)

// restartsWith returns Service.RestartsWith. The loader also sets restart for links, but those need only a name, which
// stays valid.
func (w *workload) restartsWith() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(w.DependsOn)) {
		isLink := slices.ContainsFunc(w.Links, func(link string) bool { return strings.HasPrefix(link+":", name+":") })
		if w.DependsOn[name].Restart && !isLink {
			names = append(names, w.scoped(name))
		}
	}
	return names
}
