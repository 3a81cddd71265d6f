// Package lab runs real Docker Engines on one Linux host, each in its own small machine made of
// namespaces, connected by an isolated LAN. It is for development, demos and tests: engines start
// within seconds, and can be disconnected, frozen, killed or powered off with a single call.
//
// # A machine
//
// A machine is a set of namespaces (network, PID, mount, UTS, IPC) whose pid 1 is this program.
// Killing pid 1 ends all processes and mounts of the machine at once, like a power failure: only the
// disk remains. /run is a new tmpfs, /etc is the host's with a temporary overlay, new entries of /home,
// /opt and /srv are on the disk, and /sys shows the machine's own network. An engine in a machine
// therefore does not find the host's engine, containerd, D-Bus or firewall daemon, and writes only to
// the lab's directory.
//
// # The LAN
//
// The LAN, called "hub", is a network namespace with a bridge and an address. It has no route to the
// outside, so labs may use the same addresses. Programs that connect to the engines over TCP run in
// it through Command; they have the host's file system, so their unix sockets are reachable from the
// host.
//
// # What it owns
//
// The package owns the lab's directory, the network namespaces NAME-hub and NAME-nK, and the cgroups
// below /NAME; Down removes them. Objects with these names that do not have this lab's mark are
// never modified. The mark of a network namespace is the alias of its loopback device; a process is
// identified by its pid and start time, or by a command line that only this package uses.
//
// # Threads and namespaces
//
// The calling process only enters namespaces on threads that end afterwards. Everything else is done
// by the skep executable, which this package starts with hidden subcommands (see RunHelper). A test
// binary must therefore set Config.Exe; package labtest builds the executable.
package lab
