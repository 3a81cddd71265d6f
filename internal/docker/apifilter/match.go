package apifilter

import (
	"regexp"
	"strings"
	"sync"
)

// maxPattern is the maximum length of a value that is treated as a regular expression. Names and IDs
// are much shorter, and a compiled expression is many times larger than its text.
const maxPattern = 4 << 10

// term is one value of a key.
type term struct {
	text string
	// pattern compiles text at its first use and caches the result, because the same Args are
	// matched against tens of thousands of containers. The result is nil if text is not a valid
	// regular expression.
	pattern func() *regexp.Regexp
}

func newTerm(text string) *term {
	return &term{text: text, pattern: sync.OnceValue(func() *regexp.Regexp {
		if len(text) > maxPattern {
			return nil
		}
		re, err := regexp.Compile(text)
		if err != nil {
			return nil
		}
		return re
	})}
}

// ExactMatch reports whether source is a value of key. Here and in the other methods, a key without
// values matches everything.
func (a Args) ExactMatch(key, source string) bool {
	return a.any(key, func(t *term) bool { return t.text == source })
}

// Match reports whether a value of key occurs in source, or matches it as a regular expression, as
// dockerd does for names and IDs.
func (a Args) Match(key, source string) bool {
	return a.any(key, func(t *term) bool {
		if strings.Contains(source, t.text) {
			return true
		}
		re := t.pattern()
		return re != nil && re.MatchString(source)
	})
}

// FuzzyMatch reports whether source starts with a value of key.
func (a Args) FuzzyMatch(key, source string) bool {
	return a.any(key, func(t *term) bool { return strings.HasPrefix(source, t.text) })
}

func (a Args) any(key string, match func(*term) bool) bool {
	terms := a.terms[key]
	for _, t := range terms {
		if match(t) {
			return true
		}
	}
	return len(terms) == 0
}

// MatchKVList reports whether source contains all values of key, each "k" or "k=v".
func (a Args) MatchKVList(key string, source map[string]string) bool {
	for _, t := range a.terms[key] {
		k, v, hasValue := strings.Cut(t.text, "=")
		got, ok := source[k]
		if !ok || hasValue && got != v {
			return false
		}
	}
	return true
}

// MatchLabels applies the keys `label` and `label!` of the prune routes: all `label` values must
// match, and not all `label!` values.
func (a Args) MatchLabels(labels map[string]string) bool {
	if !a.MatchKVList("label", labels) {
		return false
	}
	return !a.Contains("label!") || !a.MatchKVList("label!", labels)
}

// GetBool returns the boolean value of key, or dflt if key is missing. Values other than 1, true, 0
// and false, or both booleans, are an error.
func (a Args) GetBool(key string, dflt bool) (bool, error) {
	terms, ok := a.terms[key]
	if !ok {
		return dflt, nil
	}
	if len(terms) == 0 {
		return dflt, invalid("invalid filter '%s'", key)
	}
	var isTrue, isFalse bool
	for _, t := range terms {
		switch t.text {
		case "1", "true":
			isTrue = true
		case "0", "false":
			isFalse = true
		}
	}
	if isTrue == isFalse {
		return dflt, invalid("invalid filter '%s=%s'", key, a.Get(key))
	}
	return isTrue, nil
}
