package actions

import (
	"strconv"
	"strings"
)

// pair is a variable of an environment, or a label.
type pair struct {
	name, value string
	bare        bool // it has no equals sign
}

// pairsHint explains the text of pairs.
const pairsHint = `One NAME=value on each line. Put a value in double quotes if it has spaces at its ends, begins ` +
	`with a quote, or has line breaks: NAME="one\ntwo". Only there, write \n, \" and \\.`

// formatPairs returns a line for each pair. It quotes whatever a textarea or parsePairs would change.
func formatPairs(pairs []pair) string {
	var text strings.Builder
	for _, p := range pairs {
		if isPlainName(p.name) {
			text.WriteString(p.name)
		} else {
			text.WriteString(strconv.Quote(p.name))
		}
		switch {
		case p.bare:
		case isPlain(p.value):
			text.WriteString("=" + p.value)
		default:
			text.WriteString("=" + strconv.Quote(p.value))
		}
		text.WriteByte('\n')
	}
	return text.String()
}

func isPlain(text string) bool {
	isHidden := func(r rune) bool { return !strconv.IsPrint(r) }
	return text == strings.TrimSpace(text) && !strings.HasPrefix(text, `"`) && !strings.ContainsFunc(text, isHidden)
}

func isPlainName(name string) bool {
	return name != "" && isPlain(name) && !strings.ContainsAny(name, "= ") && !strings.HasPrefix(name, "#")
}

// parsePairs is the reverse of formatPairs. It skips empty lines. A name may be repeated only as often as in old.
func parsePairs(text string, old []pair) ([]pair, error) {
	allowed, seen := map[string]int{}, map[string]int{}
	for _, p := range old {
		allowed[p.name]++
	}
	var pairs []pair
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		p, problem := parsePair(line)
		if problem != "" {
			return nil, invalid("line %d: %s", i+1, problem)
		}
		if seen[p.name]++; seen[p.name] > max(1, allowed[p.name]) {
			return nil, invalid("line %d: %s is set already; remove one of its lines", i+1, p.name)
		}
		pairs = append(pairs, p)
	}
	return pairs, nil
}

// parsePair parses a line without spaces at its ends.
func parsePair(line string) (p pair, problem string) {
	var rest string
	if quoted, err := strconv.QuotedPrefix(line); err == nil && line[0] == '"' {
		p.name, _ = strconv.Unquote(quoted) // QuotedPrefix has checked it
		rest = line[len(quoted):]
	} else {
		p.name, _, _ = strings.Cut(line, "=")
		rest = line[len(p.name):]
		if p.name = strings.TrimSpace(p.name); !isPlainName(p.name) {
			return p, "write NAME=value, with a name that has no spaces and does not begin with #"
		}
	}
	value, hasValue := strings.CutPrefix(rest, "=")
	if !hasValue && rest != "" {
		return p, "write = after the name"
	}
	p.value, p.bare = strings.TrimSpace(value), !hasValue
	if strings.HasPrefix(p.value, `"`) {
		var err error
		if p.value, err = strconv.Unquote(p.value); err != nil {
			return p, `a value that begins with a quote must end with one on the same line; inside, write \n, \" and \\`
		}
	}
	return p, ""
}
