#!/bin/sh
# Tests packages and the container image on machines with systemd and Docker Engine, and without
# Go: packaging/test.sh DIRECTORY [swarm] [takeover] [machine] [reboots] [failover] [tutorial] [growing] [upgrade]
#
# The machines are Debian in containers of systemd-nspawn, with a network only between them.
# $SKEP_SUITE is their release of Debian (default bookworm). Their disk is made once, in $SKEP_MACHINE
# (default /var/cache/skep/machine-SUITE). Beside it are a bare disk, with only SSH and systemd, and the packages that bare machines
# can install. Delete all three to make them anew. For the last three parts, see test-tutorial.sh and test-install.sh.
set -eu
packages=$(realpath "$1")
shift
parts=${*:-swarm takeover machine reboots failover tutorial growing upgrade}
suite=${SKEP_SUITE:-bookworm}
disk=${SKEP_MACHINE:-/var/cache/skep/machine-$suite}
here=$(realpath "$(dirname "$0")")
arch=$(dpkg --print-architecture)

# need installs the packages of Debian that this host lacks.
need() {
	dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>&1 | grep -qvx installed || return 0
	apt-get update -qq
	apt-get install -y -qq --no-install-recommends "$@"
}
need debootstrap systemd-container

# bootstrap runs debootstrap unless its directory exists: bootstrap DIRECTORY PACKAGES [OPTION]
bootstrap() {
	if [ -d "$1" ]; then
		[ "$(cat "$1.include" 2>/dev/null)" = "$2" ] && return
		echo "$1 was made with other packages; delete it" >&2
		exit 1
	fi
	echo "making $1"
	rm -rf "$1.new"
	mkdir -p "$1.new/etc"
	debootstrap --variant=minbase --include="$2" ${3:+"$3"} \
		"$suite" "$1.new" "$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | head -n 1)" >"$1.log"
	: >"$1.new/etc/machine-id"
	: >"$1.new/etc/resolv.conf" # of this machine, whose servers cannot be reached
	echo "$2" >"$1.include"
	mv "$1.new" "$1"
}

cli=,docker-cli
[ "$suite" != bookworm ] || cli=""
bare=systemd-sysv,dbus,iproute2,openssh-server,sudo,ca-certificates
bootstrap "$disk" systemd-sysv,dbus,docker.io,iptables,nftables,iproute2,man-db,rpm,ufw,openssh-server,curl,ca-certificates,restic,keepalived$cli
bootstrap "$disk-bare" $bare
bootstrap "$disk-mirror" $bare,docker.io,restic,nftables,ufw,firewalld,libpam-systemd,keepalived,curl$cli --download-only

work=$(mktemp -d /var/tmp/skep-packages.XXXXXX)
name=$(basename "$work" | tr . -)
cgroups=""
# Without systemd on this host, each machine needs a cgroup of its own.
[ -d /run/systemd/system ] || cgroups=$(find /sys/fs/cgroup /sys/fs/cgroup/unified /sys/fs/cgroup/systemd -maxdepth 1 -name cgroup.procs -printf '%h\n' | sort -u)

# Machines have the numbers 1, 2 and so on. init_of prints the first process of one that runs.
init_of() { pgrep -P "$(cat "$work/$1/pid")"; }

# on runs a command in a machine.
on() {
	init=$(init_of "$1") || return 1
	shift
	nsenter -t "$init" -a env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root DEBIAN_FRONTEND=noninteractive "$@"
}

# create makes the disk of a machine, in $work/NUMBER/root: create NUMBER HOSTNAME [DISK]
create() {
	dir=$work/$1
	mkdir "$dir" "$dir/changes" "$dir/overlay" "$dir/root" "$dir/docker" "$dir/containerd"
	mount -t overlay skep-packages -o "lowerdir=${3:-$disk},upperdir=$dir/changes,workdir=$dir/overlay" "$dir/root"
	echo "$2" >"$dir/root/etc/hostname"
}

# boot starts a machine, with the address 192.0.2.NUMBER. It creates one that has no disk yet. A machine with the file
# $work/NUMBER/private also gets the address 10.9.0.NUMBER, in a second network.
boot() {
	dir=$work/$1 machine=$name-$1
	[ -d "$dir" ] || create "$1" "m$1"
	ip netns add "$machine"
	ip -n "$machine" link add eth0 type veth peer name "m$1" netns "$name"
	ip -n "$name" link set "m$1" master lan up
	ip -n "$machine" address add "192.0.2.$1/24" dev eth0
	ip -n "$machine" link set eth0 up
	ip -n "$machine" route add default via 192.0.2.254
	if [ -e "$dir/private" ]; then
		ip -n "$machine" link add eth1 type veth peer name "p$1" netns "$name"
		ip -n "$name" link set "p$1" master private up
		ip -n "$machine" address add "10.9.0.$1/24" dev eth1
		ip -n "$machine" link set eth1 up
	fi
	(
		for cgroup in $cgroups; do
			mkdir "$cgroup/$machine"
			sh -c 'echo $PPID' >"$cgroup/$machine/cgroup.procs"
		done
		set --
		[ -z "$cgroups" ] || set -- --register=no --keep-unit
		export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
		exec systemd-nspawn --quiet --boot --machine="$machine" --directory="$dir/root" --console=pipe "$@" \
			--network-namespace-path="/run/netns/$machine" --resolv-conf=off --capability=all \
			--system-call-filter="@keyring bpf" --bind="$work/packages:/packages" \
			--bind="$dir/docker:/var/lib/docker" --bind="$dir/containerd:/var/lib/containerd"
	) </dev/null >"$dir/console" 2>&1 &
	echo $! >"$dir/pid"
	tries=0 unit=docker
	[ -e "$dir/root/usr/sbin/dockerd" ] || unit=ssh
	until on "$1" systemctl is-active $unit >/dev/null 2>&1; do
		tries=$((tries + 1))
		[ $tries -lt 180 ] || { cat "$dir/console"; echo "machine $1 does not start" >&2; exit 1; }
		sleep 1
	done
}

# halt ends a machine with a signal: RTMIN+4 shuts it down, and KILL cuts its power.
halt() {
	if [ -e "$work/$1/pid" ]; then
		env kill -s "$2" "$(init_of "$1")" || true
		# Not wait: another shell may have booted the machine.
		while ps -o stat= -p "$(cat "$work/$1/pid")" | grep -qv Z; do sleep 0.2; done
		rm "$work/$1/pid"
	fi
	for cgroup in $cgroups; do
		[ ! -d "$cgroup/$name-$1" ] || find "$cgroup/$name-$1" -depth -type d -exec rmdir {} +
	done
	if [ -e "/run/netns/$name-$1" ]; then
		ip -n "$name" link delete "m$1"
		[ ! -e "$work/$1/private" ] || ip -n "$name" link delete "p$1"
		ip netns delete "$name-$1"
	fi
}

remove_machines() {
	for dir in "$work"/[0-9]; do
		[ -d "$dir" ] || continue
		halt "${dir##*/}" KILL
		umount "$dir/root"
		rm -rf --one-file-system "$dir"
	done
}

end() {
	set +e
	[ -z "${job:-}" ] || kill "$job" # a client, or a section of the tutorial
	remove_machines
	ip netns pids "$name" | xargs -r kill -KILL # the servers of test-internet.sh
	ip netns delete "$name"
	rm -rf --one-file-system "$work"
}
trap end EXIT
trap 'exit 1' INT TERM

ip netns add "$name"
# Without an address of its own, a bridge takes that of one of its ports, which come and go with the machines.
ip -n "$name" link add lan address 02:00:00:00:00:01 up type bridge
ip -n "$name" link add private up type bridge

mkdir "$work/packages"
cp "$packages"/skep_*_"$arch.deb" "$packages/skep-image-$arch.tar" "$packages"/skep-*."$(uname -m).rpm" "$here"/test-*.sh "$work/packages"
# The next release, as far as dpkg knows.
case $parts in *swarm* | *takeover* | *machine*)
	dpkg-deb -R "$packages"/skep_*_"$arch.deb" "$work/next"
	sed -i 's/^Version: .*/&.next/' "$work/next/DEBIAN/control"
	dpkg-deb -Zgzip -z1 -b "$work/next" "$work/packages/next.deb" >/dev/null
	;;
esac

# part runs a function of test-swarm.sh in a machine.
part() { on "$1" sh /packages/test-swarm.sh "$2"; }

swarm() {
	boot 1
	boot 2
	part 1 take_socket
	part 1 init_swarm
	part 2 join_by_mistake
	part 1 see_mistake
	part 2 mend_mistake
	part 1 run_service
	echo "== reboot"
	halt 1 RTMIN+4
	halt 2 RTMIN+4
	boot 1
	boot 2
	part 2 after_boot
	part 1 after_boot
	part 1 see_swarm
	part 2 upgrade_docker
	part 2 break_skep
	halt 2 RTMIN+4
	boot 2
	part 2 escape_broken_skep
	part 1 undo
	halt 1 RTMIN+4
	boot 1
	part 1 is_as_before
	part 2 refusals
	halt 1 KILL
	halt 2 KILL
}

reboots() {
	. "$here/test-internet.sh"
	. "$here/test-tutorial.sh" # for fail, await, prints and run
	. "$here/test-reboots.sh"
	start_internet
	run_reboots
}

failover() {
	need busybox-static
	. "$here/test-tutorial.sh" # for fail, await, prints and run
	. "$here/test-failover.sh"
	run_failover
}

takeover() {
	boot 4
	part 4 take_over
	halt 4 KILL
}

machine() {
	boot 3
	on 3 sh /packages/test-machine.sh
}

tutorial() {
	. "$here/test-internet.sh"
	. "$here/test-tutorial.sh"
	start_internet
	run_tutorial
}

growing() {
	. "$here/test-internet.sh"
	. "$here/test-tutorial.sh"
	. "$here/test-install.sh"
	start_internet
	run_growing
}

upgrade() {
	. "$here/test-internet.sh"
	. "$here/test-tutorial.sh"
	. "$here/test-install.sh"
	start_internet
	run_upgrade
}

for test in $parts; do
	"$test"
	remove_machines
done
echo "all passed"
