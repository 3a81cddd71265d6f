package composefile

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// checkKeys returns an error for each refused key of the active services and jobs, and of the
// other sections.
func (p *Project) checkKeys() error {
	var refusals []error
	check := func(section, name string, table []Row, prefix string) {
		for _, row := range table {
			for key := range strings.FieldsSeq(row.Keys) {
				key, inSection := strings.CutPrefix(key, prefix)
				path := strings.Split(key, ".")
				if row.Refused && inSection && isSet(asMap(p.model[section])[name], path) {
					path = slices.DeleteFunc(path, func(part string) bool { return part == "*" })
					refusals = append(refusals, p.Refusal(row.Text, append([]string{section, name}, path...)...))
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Services)) {
		check("services", name, ServiceKeys(), "")
	}
	for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
		check("jobs", name, ServiceKeys(), "")
	}
	for _, section := range []string{"networks", "volumes", "secrets", "configs"} {
		for _, name := range slices.Sorted(maps.Keys(asMap(p.model[section]))) {
			check(section, name, TopKeys(), section+".*.")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Models)) {
		refusals = append(refusals, p.Refusal(noModels, "models", name))
	}
	return errors.Join(refusals...)
}

// isSet reports whether a tree has a value at a path, other than null, false or an empty one. "*" stands for any
// key, and the entries of lists have no key.
func isSet(tree any, path []string) bool {
	switch value := tree.(type) {
	case []any:
		return slices.ContainsFunc(value, func(entry any) bool { return isSet(entry, path) })
	case map[string]any:
		if len(path) == 0 {
			return len(value) > 0
		}
		for key, below := range value {
			if (path[0] == key || path[0] == "*") && isSet(below, path[1:]) {
				return true
			}
		}
		return false
	}
	return len(path) == 0 && tree != nil && tree != false && tree != ""
}
