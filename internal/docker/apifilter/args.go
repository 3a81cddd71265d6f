package apifilter

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// MaxLength is the maximum length of a parameter in bytes.
const MaxLength = 64 << 10

// Args is the filters of one request: keys, each with a set of values. It is immutable and therefore
// safe for concurrent use. The zero Args has no filters.
type Args struct {
	terms map[string][]*term // each slice is sorted
}

// New returns Args for "key=value" pairs, the format of the CLI's --filter. The value is empty if
// there is no "=".
func New(pairs ...string) Args {
	values := make(map[string][]string)
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		values[key] = append(values[key], value)
	}
	return fromValues(values)
}

// Parse parses the parameter in its current format, {"key":{"value":true}}, or the legacy one,
// {"key":["value"]}. An empty string has no filters. A value counts whether its boolean is true or
// false.
func Parse(s string) (Args, error) {
	if s == "" {
		return Args{}, nil
	}
	if len(s) > MaxLength {
		return Args{}, invalid("invalid filter: longer than %d bytes", MaxLength)
	}
	values := make(map[string][]string)
	var present map[string]map[string]bool
	if err := json.Unmarshal([]byte(s), &present); err == nil {
		for key, set := range present {
			values[key] = nil
			// Engines ignore the boolean. Dropping values that are false could widen a prune.
			for value := range set {
				values[key] = append(values[key], value)
			}
		}
		return fromValues(values), nil
	}
	// The failed attempt may have partially filled the first map.
	if err := json.Unmarshal([]byte(s), &values); err != nil {
		return Args{}, invalid("invalid filter")
	}
	return fromValues(values), nil
}

func fromValues(values map[string][]string) Args {
	if len(values) == 0 {
		return Args{}
	}
	terms := make(map[string][]*term, len(values))
	for key, list := range values {
		slices.Sort(list)
		list = slices.Compact(list)
		terms[key] = make([]*term, len(list))
		for i, value := range list {
			terms[key][i] = newTerm(value)
		}
	}
	return Args{terms: terms}
}

// Len returns the number of keys.
func (a Args) Len() int { return len(a.terms) }

// Contains reports whether key is present, with or without values.
func (a Args) Contains(key string) bool {
	_, ok := a.terms[key]
	return ok
}

// Get returns the sorted values of key, or nil if there are none.
func (a Args) Get(key string) []string {
	var values []string
	for _, t := range a.terms[key] {
		values = append(values, t.text)
	}
	return values
}

// Keys returns the sorted keys.
func (a Args) Keys() []string { return slices.Sorted(maps.Keys(a.terms)) }

// Validate returns an error with the first key that is not allowed.
func (a Args) Validate(allowed ...string) error {
	for _, key := range a.Keys() {
		if !slices.Contains(allowed, key) {
			return invalid("invalid filter '%s'", key)
		}
	}
	return nil
}

// With returns a copy of a with additional values for key.
func (a Args) With(key string, values ...string) Args {
	return fromValues(map[string][]string{key: append(a.Get(key), values...)}).union(a)
}

// Without returns a copy of a without these keys.
func (a Args) Without(keys ...string) Args {
	kept := maps.Clone(a.terms)
	for _, key := range keys {
		delete(kept, key)
	}
	return Args{terms: kept}
}

// union adds the keys of b that are missing in a. It modifies a, which must not be shared yet.
func (a Args) union(b Args) Args {
	for key, terms := range b.terms {
		if _, ok := a.terms[key]; !ok {
			a.terms[key] = terms
		}
	}
	return a
}

// String returns the parameter in its current format, for requests to an engine; it is empty without
// keys. Equal Args have equal strings.
func (a Args) String() string {
	if len(a.terms) == 0 {
		return ""
	}
	present := make(map[string]map[string]bool, len(a.terms))
	for key, terms := range a.terms {
		present[key] = make(map[string]bool, len(terms))
		for _, t := range terms {
			present[key][t.text] = true
		}
	}
	out, err := json.Marshal(present)
	if err != nil {
		panic(err) // maps of strings and booleans can always be encoded
	}
	return string(out)
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
