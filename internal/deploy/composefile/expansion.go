package composefile

import (
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// compose-go has no limits and cannot be interrupted, so a project is measured before compose-go gets it.
const (
	// maxExpandedSize limits the Compose files of a project, in bytes. Each use of a value counts.
	maxExpandedSize = 16 << 20
	// valueSize is what each key and value adds to the size, apart from its text.
	valueSize = 32
	// portSize is what each port of a range adds.
	portSize    = 4 * valueSize
	maxServices = 500
)

var errExpansion = fmt.Errorf("the project is too large: it has more than %d MiB "+
	"when its aliases, variables, ranges of ports, includes and extends are expanded", maxExpandedSize>>20)

// meter adds up the size of values with their variables. It stops soon after maxExpandedSize.
type meter struct {
	variables types.Mapping
	size      int
}

// measure adds the size of a tree.
func (m *meter) measure(tree any) {
	if m.size += valueSize; m.size > maxExpandedSize {
		return
	}
	switch value := tree.(type) {
	case map[string]any:
		for key, below := range value {
			m.size += len(key) + len(m.variables[key]) // environment takes variables by their names
			m.measure(below)
		}
	case []any:
		for _, entry := range value {
			m.measure(entry)
		}
	case string:
		m.size += len(m.variables[value])
		m.expand(value)
	}
}

// expand returns a text with the values of its variables, and adds its size. Beyond the limit, it returns "".
func (m *meter) expand(text string) string {
	if m.size += len(text) + rereadSize(text); m.size > maxExpandedSize {
		return ""
	}
	text, _ = substitute(text, func(name string) (string, bool) { // the loader reports the error
		if m.size += len(m.variables[name]); m.size > maxExpandedSize {
			return "", true
		}
		return m.variables.Resolve(name)
	})
	if m.size > maxExpandedSize {
		return ""
	}
	return text
}

var variableWithDefault = regexp.MustCompile(`\$\{\w+[:?+-]`)

// rereadSize estimates the bytes that compose-go reads again: the rest of the line, for each variable with a default.
func rereadSize(text string) int {
	var size int64
	for line := range strings.Lines(text) {
		for _, at := range variableWithDefault.FindAllStringIndex(line, -1) {
			size += int64(len(line) - at[0])
		}
	}
	return int(min(size, maxCharged+1))
}

// expansion measures a project on a disk.
type expansion struct {
	meter
	// definitions has the services and jobs of all files. Those of one name count as one, since they may be merged.
	definitions map[string]definition
}

// definition is what compose-go copies for each extends of a service, and for each entry of its pre_start.
type definition struct {
	size, preStart int
	bases          []string
}

// define records the services and jobs of a document, and adds the size of their ports.
func (e *expansion) define(tree any) {
	for name, service := range servicesOf(tree) {
		own := meter{variables: e.variables}
		for _, entry := range asList(service["ports"]) {
			own.size += portSize * portsIn(own.expand(pathOf(entry, "")))
		}
		if e.size += own.size; e.size > maxExpandedSize {
			return
		}
		own.measure(service)
		d := e.definitions[name]
		d.size += own.size
		d.preStart += len(asList(service["pre_start"]))
		if base := own.expand(pathOf(service["extends"], "service")); base != "" {
			d.bases = append(d.bases, base)
		}
		e.definitions[name] = d
	}
}

// check adds what the services inherit, and returns an error if the project exceeds a limit.
func (e *expansion) check() error {
	if e.size > maxExpandedSize {
		return errExpansion
	}
	services := len(e.definitions)
	for _, name := range slices.Sorted(maps.Keys(e.definitions)) {
		whole := e.inherit(name, map[string]bool{})
		if services += whole.preStart; services > maxServices {
			return fmt.Errorf("the project has more than %d services and jobs: divide it into several stacks", maxServices)
		}
		if e.size += whole.size*(1+whole.preStart) - e.definitions[name].size; e.size > maxExpandedSize {
			return errExpansion
		}
	}
	return nil
}

// inherit returns the sum of a definition and of all that it extends, without those that were visited.
func (e *expansion) inherit(name string, visited map[string]bool) definition {
	if visited[name] {
		return definition{}
	}
	visited[name] = true
	sum := e.definitions[name]
	for _, base := range sum.bases {
		inherited := e.inherit(base, visited)
		sum.size += inherited.size
		sum.preStart += inherited.preStart
	}
	return sum
}

// servicesOf yields the services and jobs of a document, with their names.
func servicesOf(tree any) iter.Seq2[string, map[string]any] {
	return func(yield func(string, map[string]any) bool) {
		for _, section := range []string{"services", "jobs"} {
			all := asMap(asMap(tree)[section])
			for _, name := range slices.Sorted(maps.Keys(all)) {
				if !yield(name, asMap(all[name])) {
					return
				}
			}
		}
	}
}
