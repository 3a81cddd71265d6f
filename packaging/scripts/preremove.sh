#!/bin/sh
set -e

# Undoes skep socket on. The program may be broken, so it is not asked to.
give_socket_back() {
	units=/etc/systemd/system
	rm -f $units/skep-daemon.service.d/docker-socket.conf $units/*.socket.wants/skep-docker-socket.service
	rmdir $units/skep-daemon.service.d $units/docker.socket.wants $units/skep-daemon.socket.wants 2>/dev/null || true
	[ -d /run/systemd/system ] || return 0
	if [ "$(readlink /run/docker.sock)" = skep.sock ]; then
		echo "skep: docker talks to the plain engine again; restart the containers that have mounted its socket" >&2
	fi
	systemctl stop skep-docker-socket.service
	[ -L /run/docker.sock ] || rm -f /run/docker-engine.sock
}

# dpkg says "remove", rpm says how many versions are left.
case "$1" in remove | 0) ;; *) exit 0 ;; esac
give_socket_back
[ -d /run/systemd/system ] || exit 0
systemctl disable --now skep.service skep.socket skep-daemon.service skep-daemon.socket
systemctl disable --now skep-backup.timer
systemctl stop skep-backup.service skep-shutdown.service
