//go:build !linux

package dockerapi

// peerCredentials is implemented on Linux only.
func peerCredentials(uintptr) (uid int, container string, ok bool) { return 0, "", false }
