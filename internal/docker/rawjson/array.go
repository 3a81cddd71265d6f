package rawjson

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Split returns the elements of a JSON array as raw bytes, without surrounding white space. `null`
// is an empty array, as in encoding/json. The elements refer to array, which must not be modified
// afterwards.
func Split(array []byte) ([]json.RawMessage, error) {
	if err := validate(array); err != nil {
		return nil, err
	}
	s := scanner{data: array}
	s.space()
	switch c := array[s.pos]; c {
	case '[':
		return s.array(), nil
	case 'n':
		return nil, nil
	default:
		return nil, fmt.Errorf("expected a JSON array, found %s", kindOf(c))
	}
}

// Join returns a JSON array of elements that are encoded already.
func Join[T ~[]byte](elements []T) []byte {
	size := len("[]")
	for _, e := range elements {
		size += len(e) + len(",")
	}
	out := append(make([]byte, 0, size), '[')
	for i, e := range elements {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, bytes.TrimSpace(e)...)
	}
	return append(out, ']')
}

// ParseObjects parses a JSON array of objects. It is equivalent to Split and ParseObject, and takes
// about half the time for long lists.
func ParseObjects(array []byte) ([]*Object, error) {
	elements, err := Split(array)
	if err != nil {
		return nil, err
	}
	objects := make([]*Object, len(elements))
	for i, element := range elements {
		// Elements of a valid array need no further validation.
		if objects[i], err = parseValid(element); err != nil {
			return nil, fmt.Errorf("element %d: %w", i, err)
		}
	}
	return objects, nil
}

// Element is an element of an array: its raw bytes, and the parsed object or an error.
type Element struct {
	Raw    json.RawMessage
	Object *Object
	Err    error
}

// Elements is like ParseObjects, but an invalid element (not an object, or with a duplicate key)
// does not fail the others.
func Elements(array []byte) ([]Element, error) {
	raws, err := Split(array)
	if err != nil {
		return nil, err
	}
	elements := make([]Element, len(raws))
	for i, raw := range raws {
		o, err := parseValid(raw)
		elements[i] = Element{Raw: raw, Object: o, Err: err}
	}
	return elements, nil
}
