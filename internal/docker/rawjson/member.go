package rawjson

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

type member struct {
	token []byte // the name as in the input, with quotes and escapes
	value []byte // valid JSON without surrounding white space
	fold  uint32 // case-insensitive hash of the name
	plain bool   // the name has no escapes and is ASCII
}

// FNV-1a, 32 bits.
const (
	fnvOffset uint32 = 2166136261
	fnvPrime  uint32 = 16777619
)

func newMember(token, value []byte) member {
	m := member{token: token, value: value, plain: true}
	// FNV-1a of the upper-case name, for plain ASCII.
	hash := fnvOffset
	for _, c := range token[1 : len(token)-1] {
		if c == '\\' || c >= utf8.RuneSelf {
			return newEscapedMember(token, value)
		}
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		hash = (hash ^ uint32(c)) * fnvPrime
	}
	m.fold = hash
	return m
}

// newEscapedMember is newMember for names with escapes or non-ASCII characters.
func newEscapedMember(token, value []byte) member {
	m := member{token: token, value: value}
	name := m.name()
	m.plain = name == string(token[1:len(token)-1])
	m.fold = fnvOffset
	for _, c := range []byte(fold(name)) {
		m.fold = (m.fold ^ uint32(c)) * fnvPrime
	}
	return m
}

// name returns the decoded name.
func (m *member) name() string {
	if m.plain {
		return string(m.token[1 : len(m.token)-1])
	}
	var name string
	// A valid string token can always be decoded; invalid UTF-8 becomes U+FFFD, as in the engine.
	if err := json.Unmarshal(m.token, &name); err != nil {
		panic(err)
	}
	return name
}

// fold maps names to the same string exactly if encoding/json matches them to the same field: it
// replaces each rune by the smallest one that differs only in case.
func fold(name string) string {
	return strings.Map(func(r rune) rune {
		for {
			next := unicode.SimpleFold(r)
			if next <= r {
				return next
			}
			r = next
		}
	}, name)
}

func checkDuplicates(members []member) error {
	if len(members) > 64 {
		return checkManyDuplicates(members)
	}
	for i := range members {
		for j := range i {
			if members[i].fold == members[j].fold {
				a, b := members[j].name(), members[i].name()
				if strings.EqualFold(a, b) {
					return duplicate(a, b)
				}
			}
		}
	}
	return nil
}

// checkManyDuplicates avoids quadratic time for malicious bodies with a million keys.
func checkManyDuplicates(members []member) error {
	seen := make(map[string]string, len(members))
	for i := range members {
		name := members[i].name()
		key := fold(name)
		if other, ok := seen[key]; ok {
			return duplicate(other, name)
		}
		seen[key] = name
	}
	return nil
}

func duplicate(a, b string) error {
	if a == b {
		return fmt.Errorf("duplicate key %q", a)
	}
	return fmt.Errorf("duplicate key: %q and %q name the same field", a, b)
}
