//go:build !linux

package dockerapi

// peerCredentials is implemented on Linux only.
func peerCredentials(uintptr) (uid int, cgroups, own string, ok bool) { return 0, "", "", false }
