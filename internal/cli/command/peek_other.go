//go:build !linux

package command

import "io"

// peek returns nothing: only Linux can look into a pipe without reading it.
func peek(io.Reader, int) []byte { return nil }
