#!/bin/sh
# The README's way to a swarm, and what may happen to the machines' Docker sockets afterwards. test.sh runs these
# functions, each in one of its machines: test-swarm.sh FUNCTION
set -eu
cd "$(dirname "$0")"
. ./test-common.sh

load_image() { docker load -i skep-image-*.tar | sed 's/^Loaded image: //' >image; }
engine_pid() { systemctl show -P MainPID docker; }
# mounted_socket prints the inode of the socket that the container "watcher" has mounted.
mounted_socket() { stat -c %i "/proc/$(docker inspect --format '{{.State.Pid}}' watcher)/root/docker.sock"; }
socket() { /usr/bin/skep socket "$@"; }

take_socket() {
	step "installing the package changes nothing"
	load_image
	docker run -d --name watcher --restart always -v /var/run/docker.sock:/docker.sock "$(cat image)" \
		hub --insecure --data /tmp/hub.db >/dev/null
	stat -c '%F %U %G %a' /run/docker.sock >/root/socket
	before="$(engine_pid) $(containers)"
	apt install ./skep_*.deb
	has_no_trace
	! systemctl is-active --quiet skep-daemon || fail "skep runs"
	! socket status || fail "skep socket status succeeds"

	step "skep socket on restarts nothing, and no request fails"
	(while [ ! -e /run/done ]; do docker ps >/dev/null 2>>/run/failures || true; done) &
	says "until you restart them: watcher" socket on
	touch /run/done
	wait
	[ ! -s /run/failures ] || fail "$(cat /run/failures)"
	socket on
	socket status >/dev/null
	[ "$(engine_pid) $(containers)" = "$before" ] || fail "something has restarted"
	says " skep=" docker info
	is_skep || fail "docker does not talk to skep"
	(export DOCKER_HOST=unix:///run/docker-engine.sock && is_plain) || fail "the engine is not at its path"
	says SKEP_RUN_HERE=true systemctl show -P Environment skep-daemon

	step "the group docker has access, and others have none"
	export HOME=/tmp
	setpriv --reuid nobody --regid nogroup --groups docker docker ps >/dev/null
	says "permission denied" setpriv --reuid nobody --regid nogroup --clear-groups docker ps
	says "needs root" setpriv --reuid nobody --regid nogroup --groups docker /usr/bin/skep socket off
}

init_swarm() {
	step "docker swarm init"
	docker swarm init | grep 'docker swarm join --token' >join
}

join_by_mistake() {
	step "the printed line, pasted without skep socket on"
	load_image
	apt install ./skep_*.deb
	systemctl enable --now skep-daemon
	sh ./join
	await sh -c 'journalctl -u skep-daemon | grep "in a swarm by itself.*docker swarm leave"'
	says "run docker swarm leave first" socket on
	has_no_trace
}

see_mistake() {
	await sh -c 'docker info 2>&1 | grep "m2 has joined as a plain Docker Engine.*docker swarm leave.*swarm join"'
	says "m2 has joined as a plain Docker Engine" /usr/bin/skep doctor
	[ "$(docker node ls --filter label=skep --format '{{.Hostname}}')" = m1 ] || fail "$(docker node ls)"
	docker node inspect --format '{{.ID}}' m2 >/root/mistake
}

mend_mistake() {
	step "the printed line, pasted after skep socket on"
	docker swarm leave
	socket on
	sh ./join
}

has_skep_nodes() {
	[ "$(docker node ls --filter label=skep --format '{{.Hostname}} {{.Status}}' | xargs)" = "m1 Ready m2 Ready" ]
}
runs_everywhere() { [ "$(docker ps --quiet --filter name=hub --filter status=running | wc -l)" = 2 ]; }
see_swarm() {
	await has_skep_nodes
	await runs_everywhere
	await /usr/bin/skep doctor
}

run_service() {
	docker node rm --force "$(cat /root/mistake)" >/dev/null
	docker network create --driver overlay shop >/dev/null
	[ "$(docker network inspect --format '{{index .Options "skep.carrier"}}' shop)" = skep ] || fail "not skep's network"
	docker service create --quiet --detach --no-resolve-image --name hub --mode global --network shop \
		--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock --container-label skep.socket=engine \
		"$(cat image)" hub --insecure --data /tmp/hub.db >/dev/null
	see_swarm
	task=$(docker -H "$(engine)" ps --quiet --filter name=hub)
	says /run/docker-engine.sock docker inspect --format '{{.Mounts}}' "$task"

	step "docker run stays on this machine"
	for _ in 1 2 3 4; do
		docker -H "$(engine)" rm "$(docker create "$(cat image)" version)" >/dev/null
	done
}

after_boot() {
	is_skep || fail "docker does not talk to skep"
	! journalctl -b | grep -i 'ordering cycle' || fail "the units have a cycle"
	if [ "$(hostname)" = m1 ]; then
		await mounted_socket
		[ "$(mounted_socket)" = "$(stat -c %i /run/skep.sock)" ] || fail "a container has got the plain engine"
	fi
}

runs_task() { [ -n "$(docker ps --quiet --filter name=hub)" ]; }
survives() {
	sh -c "$1" >/dev/null 2>&1 || fail "$1 fails"
	await is_skep
	(export DOCKER_HOST=unix:///run/docker-engine.sock && is_plain) || fail "after $1, the engine is not at its path"
}

upgrade_docker() {
	step "upgrades and restarts of Docker's package and units"
	survives 'dpkg -i /var/cache/apt/archives/docker.io_*.deb'
	survives 'systemctl daemon-reexec'
	survives 'systemctl reset-failed && systemctl restart docker'
	survives 'systemctl reset-failed && systemctl restart docker.socket docker'
	survives 'systemctl reset-failed && systemctl stop docker.socket docker && systemctl start docker'
	survives 'systemctl restart skep-daemon.socket'
	systemctl stop skep-daemon.socket
	await is_plain
	survives 'systemctl start skep-daemon'
	await runs_task
}

break_skep() {
	step "skep does not start"
	cp /etc/skep/daemon.json /root
	echo broken >/etc/skep/daemon.json
	! systemctl restart skep-daemon 2>/dev/null || fail "skep starts"
	docker -H unix:///run/docker-engine.sock ps >/dev/null
}

escape_broken_skep() {
	socket status >/dev/null
	before="$(engine_pid) $(containers)"
	socket off
	has_no_trace
	says "The Docker socket was not changed" socket on
	has_no_trace
	[ "$(engine_pid) $(containers)" = "$before" ] || fail "something has restarted"
	cp /root/daemon.json /etc/skep
}

undo() {
	step "skep socket off"
	before="$(engine_pid) $(containers)"
	says "until you restart them: watcher" socket off
	socket off
	is_as_before
	await skep node ls
	[ "$(engine_pid) $(containers)" = "$before" ] || fail "something has restarted"
}

is_as_before() {
	has_no_trace
	[ "$(stat -c '%F %U %G %a' /run/docker.sock)" = "$(cat /root/socket)" ] || fail "$(ls -l /run/docker.sock)"
	[ "$(docker info --format '{{.Swarm.LocalNodeState}}')" = inactive ] || fail "the engine is in a swarm"
}

# set_hosts restarts the engine with "hosts" in its configuration file.
set_hosts() {
	mkdir -p /etc/docker /run/systemd/system/docker.service.d
	echo "{\"hosts\": [$1]}" >/etc/docker/daemon.json
	printf '[Service]\nExecStart=\nExecStart=/usr/sbin/dockerd --containerd=/run/containerd/containerd.sock\n' \
		>/run/systemd/system/docker.service.d/hosts.conf
	systemctl daemon-reload
	systemctl reset-failed
	systemctl restart docker.socket docker
}

refusals() {
	step "a socket with other permissions"
	chmod 600 /run/docker.sock
	says "other users could use Docker" socket on
	has_no_trace
	chmod 660 /run/docker.sock

	step "an engine that opens its socket itself"
	socket on >/dev/null
	set_hosts '"unix:///var/run/docker.sock"'
	says "has taken /run/docker.sock back" skep info
	says "Replace that address by fd://" socket on
	set_hosts '"fd://", "tcp://127.0.0.1:2375"'
	socket on >/dev/null
	is_skep || fail "docker does not talk to skep"
}

# answer runs a command at a terminal, and types a line.
answer() { echo "$1" | script --quiet --return --command "$2" /dev/null; }
take_over() {
	step "a swarm of Docker's moves to skep"
	load_image
	docker swarm init >/dev/null
	docker service create --quiet --detach --no-resolve-image --name hub "$(cat image)" \
		hub --insecure --data /tmp/hub.db >/dev/null
	await runs_task
	apt install ./skep_*.deb
	says "skep takeover first" socket on
	systemctl enable --now skep-daemon
	/usr/bin/skep takeover
	socket on
	await docker node ls
	says "Nothing is left to do" /usr/bin/skep takeover --dry-run
	before=$(containers)
	says "nothing was changed" answer n "/usr/bin/skep takeover --tasks"
	says "add --yes" /usr/bin/skep takeover --tasks </dev/null
	[ "$(containers)" = "$before" ] || fail "a task has moved"
	answer y "/usr/bin/skep takeover --tasks"
	await runs_task
	[ "$(docker node ls --quiet)" = "$(docker node ls --quiet --filter label=skep)" ] || fail "$(docker node ls)"
	await /usr/bin/skep doctor
}

"$1"
