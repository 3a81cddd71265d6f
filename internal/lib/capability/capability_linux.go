// Package capability reports what the kernel allows this process to do. Trying it out could be fatal:
// the system call filter of a service may kill the process for a forbidden call.
package capability

import "golang.org/x/sys/unix"

// Have reports whether this process has a capability, such as unix.CAP_NET_ADMIN. It returns false if
// the kernel does not report capabilities.
func Have(capability int) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	return unix.Capget(&header, &sets[0]) == nil && sets[capability/32].Effective&(1<<(capability%32)) != 0
}
