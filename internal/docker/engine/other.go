//go:build !linux

package engine

// limitSilence does nothing: only Linux has such a limit. Requests have deadlines of their own.
func limitSilence(uintptr) error { return nil }
