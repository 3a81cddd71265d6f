# The second half of the tour: the same machines as a swarm. Sourced by demo.sh.

MACHINES="n1 n2 n3"

# host MACHINE: prints the address of the machine's skep. The socket is beside that of
# the engine, because a machine shares neither /run nor /etc with the host.
host() { "${LAB[@]}" env "$1" | sed -n 's|^export DOCKER_HOST=\(.*\)/docker.sock$|\1/skep.sock|p'; }
at() { DOCKER_HOST=$(host "$1") docker "${@:2}"; }

# daemon MACHINE: starts skep daemon beside the machine's engine, unless it is running.
daemon() {
	local state log=$RUN/$1.log
	! at "$1" version >/dev/null 2>&1 || return 0
	state=$(host "$1")
	state=${state#unix://}
	# There is no registry to check for newer images.
	DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 setsid "${LAB[@]}" exec "$1" -- \
		"$SKEP" daemon -H "unix://$state" --state-dir "${state%.sock}" </dev/null >>"$log" 2>&1 &
	retry 30 at "$1" version >/dev/null 2>&1 || { cat "$log" >&2; exit 1; }
}

# timed WHAT COMMAND: runs a command and prints its duration.
timed() {
	local what=$1 began ms
	began=$(date +%s%N)
	shift
	"$@"
	ms=$((($(date +%s%N) - began) / 1000000))
	printf '\033[32m%s: %d.%d s\033[0m\n' "$what" $((ms / 1000)) $((ms % 1000 / 100))
}

# all_run [NOT]: succeeds if nine tasks are running, none of them on the machine NOT.
all_run() {
	docker stack ps shop --filter desired-state=running --format '{{.CurrentState}} {{.Node}}' |
		grep '^Running' | grep -vc " ${1:-nowhere}\$" | grep -qx 9
}
# released: succeeds if the update of web is completed and all tasks are running.
released() {
	docker service inspect shop_web --format '{{with .UpdateStatus}}{{.State}}{{end}}' | grep -qx completed && all_run
}

tour_swarm() {
	local manager n
	say "The same three machines as a swarm: skep daemon beside each engine"
	for n in $MACHINES; do
		echo "$n: skep daemon"
		daemon "$n"
	done
	DOCKER_HOST=$(host n1)
	if ! docker node ls >/dev/null 2>&1; then
		run docker swarm init --advertise-addr 10.99.0.11 >/dev/null
		manager=$(docker swarm join-token -q manager)
		for n in n2 n3; do
			at "$n" swarm join --token "$manager" 10.99.0.11:2377
		done
	fi
	run docker node ls

	say "A stack of two services"
	run docker stack deploy --resolve-image never -c demo/stack.yml shop
	timed "All nine tasks ran after" retry 120 all_run
	run docker stack services shop

	say "A new release, three at a time, the new ones first"
	RELEASE=$(date +%s) run docker stack deploy --resolve-image never -c demo/stack.yml shop
	timed "The update took" retry 120 released

	say "The power of one machine fails, a manager's"
	run "${LAB[@]}" crash n3
	timed "All nine tasks ran again, elsewhere, after" retry 120 all_run n3
	run docker node ls
	run docker stack ps shop --filter desired-state=running

	say "And comes back"
	run "${LAB[@]}" start n3
	daemon n3
	retry 60 eval 'docker node ls | grep -cE "Ready .*(Leader|Reachable)" | grep -qx 3'
	run docker node ls
}
