# The functions that the journeys of test.sh share.
# shellcheck shell=bash

step() { echo "== $((SECONDS / 60))m$((SECONDS % 60))s $*"; }
fail() {
	echo "FAIL: $*" >&2
	exit 1
}

on() { ./vm.sh ssh "$@"; }
engine() { ./vm.sh engine "$@"; }
swarm() { ./vm.sh skep 1 "$@"; }
get() { ./vm.sh client curl --noproxy '*' --fail --silent --show-error --max-time 20 "$@"; }

# in_task PORT SCRIPT runs a script in the task behind a published port.
in_task() { get "192.0.2.1:$1/cgi-bin/run" --data-binary "$2"; }

# both FUNCTION ARG... calls a function for the two machines at once, with the machine's number as first argument.
both() {
	"$1" 1 "${@:2}" &
	local first=$!
	"$1" 2 "${@:2}"
	wait $first
}

# prints TEXT CMD... fails unless a command succeeds with exactly this output.
prints() {
	local output
	output=$("${@:2}") || fail "${*:2}: $output"
	[ "$output" = "$1" ] || fail "${*:2} prints \"$output\", want \"$1\""
}

# await waits up to ten minutes for a command to succeed.
await() {
	local output deadline=$((SECONDS + 600))
	until output=$("$@" 2>&1); do
		[ $SECONDS -lt $deadline ] || fail "$* does not succeed: $output"
		sleep 3
	done
}

# nodes_of prints the nodes of a service's running tasks.
nodes_of() {
	swarm service ps --format '{{.CurrentState}} {{.Node}}' "$1" | awk '$1 == "Running" { print $NF }' | sort | xargs
}

# answering K prints the nodes whose tasks of web answer at machine K.
answering() { get "192.0.2.$1:$web/?[1-8]" | sort -u | xargs; }

# start_client K requests web at machine K about once a second. It logs the time at which each request ended,
# and its outcome.
start_client() {
	touch "$logs/client$1.runs"
	while [ -e "$logs/client$1.runs" ]; do
		answer=$(get "192.0.2.$1:$web" 2>&1) || answer="failed $answer"
		echo "$EPOCHSECONDS $answer"
		sleep 1
	done >"$logs/client$1" &
	clients[$1]=$!
	await test -s "$logs/client$1"
}

# stop_client K [SECONDS] fails if a request has failed. With SECONDS, it allows one gap of that length.
stop_client() {
	rm "$logs/client$1.runs"
	wait "${clients[$1]}"
	awk -v machine="n$1" -v allowed="${2:--1}" '
		$2 == "failed" { failed++; gap = $1 - before }
		!failed { before = $1 }
		END {
			printf "%d of %d requests to %s failed%s\n", failed, NR, machine, failed ? " within " gap " s" : ""
			exit failed && gap > allowed
		}' "$logs/client$1" || fail "see $logs/client$1"
}
