//go:build !linux

package dockerstate

// locked returns false: managers run on Linux, so this is a copy.
func locked(string) (bool, error) { return false, nil }
