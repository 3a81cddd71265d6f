package discovery

import (
	"fmt"
	"iter"
	"strconv"
	"strings"
)

// Limits of a list. A short range can expand to many entries, so their number is computed before
// they are created.
const (
	// MaxEntries is the maximum number of entries in a list.
	MaxEntries = 10_000

	// maxItem is the maximum length of an item in bytes: a DNS name has at most 253, the path of a
	// socket 107.
	maxItem = 1024
)

// part is literal text followed by a range.
type part struct {
	before      string
	first, last uint64
}

// pattern is a parsed item: literal text and ranges in order, and the text after the last range.
type pattern struct {
	item   string
	parts  []part
	suffix string
	count  int // number of texts after expansion, at most MaxEntries
}

func parsePattern(item string) (pattern, error) {
	if len(item) > maxItem {
		return pattern{}, fmt.Errorf("address %q…: longer than %d bytes", item[:64], maxItem)
	}
	parts, rest, err := cutRanges(item)
	if err != nil {
		return pattern{}, err
	}
	count := uint64(1)
	for _, p := range parts {
		// last-first+1 would overflow for the full range of numbers.
		width := p.last - p.first
		if width >= MaxEntries || count*(width+1) > MaxEntries {
			return pattern{}, tooMany(item)
		}
		count *= width + 1
	}
	return pattern{item: item, parts: parts, suffix: rest, count: int(count)}, nil
}

// expand yields one text for each combination of numbers; the last range varies fastest.
func (p pattern) expand() iter.Seq[string] {
	return func(yield func(string) bool) { p.expandFrom(0, "", yield) }
}

// expandFrom expands the ranges from the i-th on, after prefix.
func (p pattern) expandFrom(i int, prefix string, yield func(string) bool) bool {
	if i == len(p.parts) {
		return yield(prefix + p.suffix)
	}
	part := p.parts[i]
	for k := range part.last - part.first + 1 {
		if !p.expandFrom(i+1, prefix+part.before+strconv.FormatUint(part.first+k, 10), yield) {
			return false
		}
	}
	return true
}

func tooMany(item string) error {
	return fmt.Errorf("address %s: more than %d engines in one list", item, MaxEntries)
}

// cutRanges splits item at its ranges. Brackets that do not contain two numbers and a colon are
// literal text, such as IPv6 addresses.
func cutRanges(item string) (parts []part, rest string, err error) {
	begin := 0 // start of the literal text
	for i := 0; i < len(item); i++ {
		if item[i] != '[' {
			continue
		}
		inner, _, closed := strings.Cut(item[i+1:], "]")
		from, to, colon := strings.Cut(inner, ":")
		if !closed || !colon || !isNumber(from) || !isNumber(to) {
			continue
		}
		p := part{before: item[begin:i]}
		if p.first, err = strconv.ParseUint(from, 10, 64); err == nil {
			p.last, err = strconv.ParseUint(to, 10, 64)
		}
		switch {
		case err != nil:
			return nil, "", fmt.Errorf("address %s: a number in the range [%s] is too large", item, inner)
		case p.last < p.first:
			return nil, "", fmt.Errorf("address %s: the range [%s] ends before it begins", item, inner)
		}
		parts = append(parts, p)
		i += len(inner) + 1 // index of the closing bracket
		begin = i + 1
	}
	return parts, item[begin:], nil
}

func isNumber(s string) bool {
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return false
		}
	}
	return s != ""
}
