package dockerapi

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// peerCredentials returns the user ID of the client on a unix socket, its cgroups, and those of this process.
func peerCredentials(fd uintptr) (uid int, cgroups, own string, ok bool) {
	peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, "", "", false
	}
	// This fails for a process outside of skep's PID namespace; its container stays unknown.
	peers, _ := os.ReadFile("/proc/" + strconv.Itoa(int(peer.Pid)) + "/cgroup")
	ours, _ := os.ReadFile("/proc/self/cgroup")
	return int(peer.Uid), string(peers), string(ours), true
}
