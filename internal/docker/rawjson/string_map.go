package rawjson

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// StringMap is a map of labels or attributes that is decoded without reflection. Its keys and values
// share one allocation.
type StringMap map[string]string

// UnmarshalJSON implements [json.Unmarshaler], with the same result as for a plain map. data must be valid JSON.
func (m *StringMap) UnmarshalJSON(data []byte) error {
	plain := data[0] == '{' && bytes.IndexByte(data, '\\') < 0 && utf8.Valid(data)
	if plain && *m == nil {
		if *m = plainStrings(data); *m != nil {
			return nil
		}
	}
	return json.Unmarshal(data, (*map[string]string)(m))
}

// plainStrings decodes an object without escapes. It returns nil if a value is not a string.
func plainStrings(object []byte) StringMap {
	s, text := scanner{data: object, pos: len("{")}, string(object)
	next := func() string {
		start := s.pos
		s.skipString()
		return text[start+1 : s.pos-1]
	}
	m := make(StringMap, bytes.Count(object, []byte(`":"`)))
	for s.space(); object[s.pos] != '}'; s.comma() {
		key := next()
		s.space()
		s.pos++ // :
		if s.space(); object[s.pos] != '"' {
			return nil
		}
		m[key] = next()
	}
	return m
}
