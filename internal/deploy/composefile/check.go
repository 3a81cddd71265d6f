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
	// check looks for the refused keys of a table that begin with prefix, below a path of the model.
	check := func(table []Row, prefix string, root ...string) {
		for _, row := range table {
			for key := range strings.FieldsSeq(row.Keys) {
				key, applies := strings.CutPrefix(key, prefix)
				if !row.Refused || !applies {
					continue
				}
				if path := find(p.model, slices.Concat(root, strings.Split(key, "."))); path != nil {
					refusals = append(refusals, p.Refusal(row.Text, path...))
				}
			}
		}
	}
	serviceKeys := ServiceKeys()
	for _, name := range slices.Sorted(maps.Keys(p.Services)) {
		check(serviceKeys, "", "services", name)
		check(serviceKeys, "", "services", name, "pre_start")
	}
	for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
		check(serviceKeys, "", "jobs", name)
	}
	for _, section := range []string{"networks", "volumes", "secrets", "configs"} {
		for _, name := range slices.Sorted(maps.Keys(asMap(p.model[section]))) {
			check(TopKeys(), section+".*.", section, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Models)) {
		refusals = append(refusals, p.Refusal(noModels, "models", name))
	}
	return errors.Join(refusals...)
}

// find returns the keys that lead to a value at a pattern, or nil if that is missing, null, false or empty. "*"
// stands for any key, and the entries of lists have no key.
func find(tree any, pattern []string) []string {
	switch value := tree.(type) {
	case []any:
		for _, entry := range value {
			if path := find(entry, pattern); path != nil {
				return path
			}
		}
	case map[string]any:
		if len(pattern) == 0 && len(value) > 0 {
			return []string{}
		}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			below := value[key]
			if pattern[0] != key && pattern[0] != "*" {
				continue
			}
			if path := find(below, pattern[1:]); path != nil {
				return append([]string{key}, path...)
			}
		}
	default:
		if len(pattern) == 0 && tree != nil && tree != false && tree != "" {
			return []string{}
		}
	}
	return nil
}
