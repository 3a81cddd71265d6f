// Package textfile reads small text files as people save them, on Windows too.
package textfile

import (
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read reads a text of at most limit bytes, and returns it as UTF-8. A byte-order
// mark says how it is encoded, as editors on Windows write it: UTF-8, or UTF-16 of
// either order. A text without one is returned as it is.
func Read(r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(text) > limit {
		return nil, fmt.Errorf("larger than %d bytes", limit)
	}
	return Decode(text)
}

// Decode is Read for a text that is in memory.
func Decode(text []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return text, err
}
