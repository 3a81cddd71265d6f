# The demo on real engines: a site with data survives the loss of its machine. Sourced by demo.sh.

MACHINES="n1 n2 n3"
# Long enough for a busy machine.
PATIENCE=300

address() { echo "10.99.0.1${1#n}"; }
# host MACHINE: prints the address of the machine's skep. The socket is beside that of
# the engine, because a machine shares neither /run nor /etc with the host.
host() { "${LAB[@]}" env "$1" | sed -n 's|^export DOCKER_HOST=\(.*\)/docker.sock$|\1/skep.sock|p'; }
at() { DOCKER_HOST=$(host "$1") docker "${@:2}"; }

# These let the demo show commands as a user types them. Only the lab's LAN reaches the machines' addresses.
skep() { "$SKEP" "$@"; }
curl() { "${LAB[@]}" exec hub -- curl --disable --noproxy '*' --fail --silent --show-error --max-time 30 "$@"; }

# daemon MACHINE: starts skep daemon beside the machine's engine.
daemon() {
	local socket log=$RUN/$1.log
	socket=$(host "$1")
	socket=${socket#unix://}
	setsid "${LAB[@]}" exec "$1" -- \
		"$SKEP" daemon -H "unix://$socket" --state-dir "${socket%.sock}" </dev/null >>"$log" 2>&1 &
	retry $PATIENCE at "$1" version >/dev/null 2>&1 || { cat "$log" >&2; exit 1; }
}

# await WHAT COMMAND: repeats a command until it succeeds. If it never does, the demo ends with a diagnosis.
await() {
	! retry $PATIENCE "${@:2}" >/dev/null 2>&1 || return 0
	echo "The demo has waited $PATIENCE seconds for $1, and gives up. The logs are in $RUN." >&2
	skep doctor >&2 || true
	exit 1
}

# show COMMAND: like run, for a command that only reads. It may be repeated, as during the election of a leader.
show() {
	prompt "$@"
	retry $PATIENCE "$@"
}

# copied_since TIME: succeeds if the standby would take over, with a copy from after that value of $SECONDS.
copied_since() {
	local elapsed=$((SECONDS - $1)) age
	age=$(skep volume ls | sed -n 's/.*standby (\([0-9]*\)s old.*failover auto.*/\1/p')
	# Both times are in whole seconds.
	[ -n "$age" ] && [ $((age + 2)) -le $elapsed ]
}
all_ready() { docker node ls | grep -cE 'Ready .*(Leader|Reachable)' | grep -qx 3; }

form_swarm() {
	local n token
	for n in $MACHINES; do
		echo "$n: skep daemon"
		daemon "$n"
	done
	DOCKER_HOST=$(host n1)
	docker swarm init --advertise-addr "$(address n1)" >/dev/null
	token=$(docker swarm join-token -q manager)
	for n in n2 n3; do
		at "$n" swarm join --token "$token" "$(address n1):2377" >/dev/null
	done
	await "three managers" all_ready
}

tour_swarm() {
	local home other site began
	say "skep makes them a swarm of three managers"
	form_swarm
	show docker node ls

	say "A Compose file with data"
	run cat demo/compose.yaml
	run skep deploy --yes -f demo/compose.yaml

	home=$(docker service ps guestbook_web --filter desired-state=running --format '{{.Node}}')
	other=n1
	[ "$home" != n1 ] || other=n2
	DOCKER_HOST=$(host $other)
	site=http://$(address $other):8080

	say "Every machine answers for the site. Two guests sign through $other; the data is on $home"
	await "the site" curl "$site"
	run curl -d first-guest "$site"
	run curl -d second-guest "$site"
	began=$SECONDS
	show curl "$site"

	say "The next copy brings their entries to the standby. A power cut loses what is newer than that"
	await "a copy" copied_since $began
	show skep volume ls

	say "$home loses its power"
	run skep lab --name "$NAME" crash "$home"
	began=$SECONDS
	echo "Nobody does anything. The standby waits about 15 seconds, until the lease of $home has surely ended."
	await "the failover" curl --max-time 3 "$site"

	say "The site is back after $((SECONDS - began)) seconds, with its data"
	show curl "$site"
	show skep volume ls

	say "The power returns. The site stays where it is, and $home keeps its older copy until you remove it"
	run skep lab --name "$NAME" start "$home"
	daemon "$home"
	await "$home" all_ready
	show docker node ls

	echo
	echo "To reach the site: bin/skep lab --name $NAME exec hub -- curl -fsS --noproxy '*' $site"
	yours
}
