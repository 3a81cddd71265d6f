package dockerapi

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// peerCredentials returns the user ID of the client on a unix socket, and the ID of its container if it has one.
func peerCredentials(fd uintptr) (uid int, container string, ok bool) {
	peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, "", false
	}
	// This fails for a process outside of skep's PID namespace; its container stays unknown.
	cgroups, _ := os.ReadFile("/proc/" + strconv.Itoa(int(peer.Pid)) + "/cgroup")
	own, _ := os.ReadFile("/proc/self/cgroup")
	return int(peer.Uid), containerIn(string(cgroups), string(own)), true
}
