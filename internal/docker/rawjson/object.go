package rawjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

// Object is a JSON object: its members in order, with raw values. The zero Object is empty and
// ready to use. Concurrent reads are safe; writes need exclusive access.
type Object struct {
	// Invariant: no two members have names that fold to the same string. ParseObject rejects them,
	// and SetRaw replaces the existing member.
	members []member

	// source is the parsed input, or nil once the object was modified: an unmodified object is
	// written back byte for byte.
	source []byte
}

// ParseObject parses a single JSON object, with optional surrounding white space. If encoding/json
// would match two members to the same struct field, it returns an error with both names.
//
// The Object refers to data, which must not be modified afterwards.
func ParseObject(data []byte) (*Object, error) {
	if err := validate(data); err != nil {
		return nil, err
	}
	return parseValid(data)
}

// parseValid is ParseObject for validated data.
func parseValid(data []byte) (*Object, error) {
	s := scanner{data: data}
	s.space()
	if data[s.pos] != '{' {
		return nil, fmt.Errorf("expected a JSON object, found %s", kindOf(data[s.pos]))
	}

	// Most objects fit into this buffer, so that their members are allocated once with the right
	// size. There is room for two more, because edits seldom add more.
	var few [32]member
	members := s.object(few[:0])
	if err := checkDuplicates(members); err != nil {
		return nil, err
	}
	return &Object{
		members: append(make([]member, 0, len(members)+2), members...),
		source:  data,
	}, nil
}

// Len returns the number of members.
func (o *Object) Len() int { return len(o.members) }

// Keys returns the decoded names in order.
func (o *Object) Keys() []string {
	keys := make([]string, len(o.members))
	for i := range o.members {
		keys[i] = o.members[i].name()
	}
	return keys
}

// Members iterates over the members in order: raw names with quotes and escapes, and raw values.
// Neither may be modified.
func (o *Object) Members() iter.Seq2[[]byte, json.RawMessage] {
	return func(yield func([]byte, json.RawMessage) bool) {
		for i := range o.members {
			if !yield(o.members[i].token, o.members[i].value) {
				return
			}
		}
	}
}

// Get returns the raw value of key, which must not be modified. Like encoding/json, it prefers an
// exact match over a case-insensitive one.
func (o *Object) Get(key string) (json.RawMessage, bool) {
	if i := o.index(key); i >= 0 {
		return o.members[i].value, true
	}
	return nil, false
}

// Decode decodes the value of key into the value that `into` points to, which is unchanged if
// key is missing.
func (o *Object) Decode(key string, into any) (found bool, err error) {
	raw, found := o.Get(key)
	if !found {
		return false, nil
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return true, fmt.Errorf("decode %q: %w", key, err)
	}
	return true, nil
}

// Object parses the value of key as an object. If it is missing or null, the result is empty.
// Changes to the result do not affect o until it is passed to Set.
func (o *Object) Object(key string) (*Object, error) {
	raw, found := o.Get(key)
	if !found || string(raw) == "null" {
		return new(Object), nil
	}
	nested, err := ParseObject(raw)
	if err != nil {
		return nil, fmt.Errorf("decode %q: %w", key, err)
	}
	return nested, nil
}

// Set sets key to the JSON encoding of value, without HTML escaping. A [json.RawMessage] is
// validated and used unchanged. An existing member keeps its position and the format of its name; a
// new one is appended.
func (o *Object) Set(key string, value any) error {
	raw, err := encode(value)
	if err != nil {
		return fmt.Errorf("encode %q: %w", key, err)
	}
	o.SetRaw(key, raw)
	return nil
}

// Must panics if err is not nil. It is for edits that cannot fail, such as setting a string.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}

// SetRaw sets key to valid JSON, which is not checked again. An empty value becomes null.
func (o *Object) SetRaw(key string, raw json.RawMessage) {
	if raw = bytes.Trim(raw, whitespace); len(raw) == 0 {
		raw = json.RawMessage("null")
	}
	o.source = nil
	if i := o.index(key); i >= 0 {
		o.members[i].value = raw
		return
	}
	o.members = append(o.members, newMember(quote(key), raw))
}

// Delete removes key if it exists.
func (o *Object) Delete(key string) {
	if i := o.index(key); i >= 0 {
		o.source = nil
		o.members = slices.Delete(o.members, i, i+1)
	}
}

// Clone returns a copy that can be modified independently.
func (o *Object) Clone() *Object {
	return &Object{members: slices.Clone(o.members), source: o.source}
}

// Bytes returns the object as JSON. If it was not modified, this is the parsed input, so the result
// must not be modified.
func (o *Object) Bytes() []byte {
	if o.source != nil {
		return o.source
	}
	size := len("{}")
	for i := range o.members {
		size += len(o.members[i].token) + len(o.members[i].value) + len(":,")
	}
	out := append(make([]byte, 0, size), '{')
	for i := range o.members {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, o.members[i].token...)
		out = append(out, ':')
		out = append(out, o.members[i].value...)
	}
	return append(out, '}')
}

// MarshalJSON implements [json.Marshaler] with the result of [Object.Bytes]. json.Marshal compacts
// and HTML-escapes it; Set does not. The receiver is a value, because otherwise an Object passed by
// value would be encoded as {}.
func (o Object) MarshalJSON() ([]byte, error) { return o.Bytes(), nil }

func (o *Object) index(key string) int {
	for i := range o.members {
		if m := &o.members[i]; m.plain && string(m.token[1:len(m.token)-1]) == key {
			return i
		}
	}
	// At most one member folds to key, so the order of the checks does not matter.
	for i := range o.members {
		if strings.EqualFold(o.members[i].name(), key) {
			return i
		}
	}
	return -1
}

// encode is json.Marshal without HTML escaping.
func encode(value any) (json.RawMessage, error) {
	switch v := value.(type) {
	case json.RawMessage:
		if len(v) > 0 && !json.Valid(v) {
			return nil, errors.New("not valid JSON")
		}
		return v, nil
	case *Object:
		if v != nil {
			return v.Bytes(), nil
		}
	}
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(value); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

func quote(key string) []byte {
	raw, err := encode(key)
	if err != nil {
		panic(err) // strings can always be encoded
	}
	return bytes.TrimSuffix(raw, []byte("\n"))
}

// AppendString appends the concatenated parts to dst as a JSON string.
func AppendString(dst []byte, parts ...string) []byte {
	start := len(dst)
	dst = append(dst, '"')
	for _, part := range parts {
		for i := range len(part) {
			if c := part[i]; c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
				quoted, err := json.Marshal(strings.Join(parts, ""))
				Must(err)
				return append(dst[:start], quoted...)
			}
		}
		dst = append(dst, part...)
	}
	return append(dst, '"')
}
