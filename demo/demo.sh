#!/usr/bin/env bash
# Three Docker Engines on this machine become a swarm, and a site survives the loss of
# one of them. Run it as `make demo`; `make demo-down` removes everything it created.
# Where no real engine can run, it prints the reason and shows skep manage on simulated
# ones; `make demo DEMO=simulated` always does so, DEMO=real never.
set -euo pipefail

cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin
SKEP=$PWD/bin/skep
# Demos with different names are independent of each other.
NAME=${SKEP_DEMO_NAME:-demo}
if ! [[ $NAME =~ ^[a-z][a-z0-9]{0,7}$ ]]; then
	echo "SKEP_DEMO_NAME=$NAME: a name is a small letter, and up to 7 more or digits" >&2
	exit 2
fi
LAB=("$SKEP" lab --name "$NAME")
SIMULATED=50
# Short, because the path of a unix socket is limited to about 100 bytes.
if [ "$(id -u)" = 0 ]; then
	RUN=/run/skep-$NAME
elif [ -d "${XDG_RUNTIME_DIR:-}" ] && [ -w "$XDG_RUNTIME_DIR" ]; then
	RUN=$XDG_RUNTIME_DIR/skep-$NAME
else
	RUN=/tmp/skep-$NAME-$(id -u)
fi
SOCKET=$RUN/skep.sock

. demo/simulated.sh
. demo/swarm.sh

say() { printf '\n\033[1m# %s\033[0m\n' "$*"; }
prompt() { printf '\033[36m$ %s\033[0m\n' "$*"; }
run() { prompt "$@"; "$@"; }
# refused COMMAND: runs a command that must fail, and prints its error.
refused() { if run "$@" 2>&1; then return 1; fi; }
# status PATTERN: prints the matching lines about the engines in docker info.
status() {
	prompt docker info
	docker info --format '{{range .SystemStatus}}{{println (index . 0) (index . 1)}}{{end}}' | grep "$@"
}

# All users can write to /tmp: a directory there is only used if the caller owns it.
make_run() {
	[ -d "$RUN" ] || mkdir -m 700 "$RUN"
	if [ -L "$RUN" ] || [ ! -O "$RUN" ]; then
		echo "$RUN is not yours: remove it, or set XDG_RUNTIME_DIR to a directory of your own" >&2
		exit 1
	fi
}

down() {
	if [ "$(id -u)" = 0 ] && [ "$(uname)" = Linux ]; then
		"${LAB[@]}" down
	fi
	if [ -d "$RUN" ]; then
		make_run
		bin/engines stop "$RUN"
		rm -rf "$RUN"
	fi
}

# retry SECONDS COMMAND: repeats a command until it succeeds or time is up.
retry() {
	local end=$((SECONDS + $1))
	shift
	until "$@"; do
		[ $SECONDS -lt $end ] || return 1
		sleep 0.5
	done
}
shows() { docker info 2>/dev/null | grep -c "$1: $2" | grep -qx "$3"; }

# Starts three real engines. Fails if they do not start.
real_engines() {
	say "Three Docker Engines, each in a small machine of its own"
	prompt skep lab --name "$NAME" up -n 3
	"${LAB[@]}" up -n 3 >/dev/null
}

start_simulated() {
	say "$SIMULATED simulated engines, and one skep manager that makes them one"
	nohup bin/engines serve "$RUN" $SIMULATED "$SKEP" </dev/null >"$RUN/log" 2>&1 &
	echo "skep manage -H unix://$SOCKET file://$RUN/list"
	if ! retry 30 test -S "$SOCKET"; then
		cat "$RUN/log" >&2
		exit 1
	fi
}

simulated() {
	say "These engines are simulated, because $1"
	echo "They speak Docker's API and remember what they are told, but run no programs:"
	echo "containers only seem to run. skep and the docker command line are real."
	[ "$1" = "you asked for it" ] || echo "To see a failover on real engines: sudo make demo, on Linux with Docker Engine installed."
	start_simulated
	if ! command -v docker >/dev/null; then
		without_docker
		return
	fi
	retry 30 shows Status Healthy $SIMULATED || { cat "$RUN/log" >&2; exit 1; }
	tour_simulated
	yours
}

# The engines and skep are running, but the docker command line is not installed.
without_docker() {
	say "The docker command line is missing here"
	echo "Install it (sudo apt-get install docker-cli, on older systems docker.io), or without"
	echo "root: put docker/docker of https://download.docker.com/linux/static/stable/$(uname -m)/"
	echo "into a directory of your PATH. Then run make demo again. Until then:"
	echo
	echo "curl --unix-socket $SOCKET http://skep/info"
	echo
	echo "make demo-down removes all of it."
}

yours() {
	say "It is yours. Copy this line, and use docker as always:"
	echo "export DOCKER_HOST=$DOCKER_HOST"
	echo
	echo "make demo-down removes all of it."
}

up() {
	local mode=$1 why
	export DOCKER_HOST=unix://$SOCKET DOCKER_BUILDKIT=0 DOCKER_CLI_HINTS=false
	unset DOCKER_CONTEXT
	down >/dev/null # an earlier demo
	make_run
	if [ "$mode" = simulated ]; then
		simulated "you asked for it"
		return
	fi
	# If the lab cannot run, this prints the reason, and the check below returns it.
	[ "$(id -u)" != 0 ] || scripts/setup.sh || true
	if ! why=$("$SKEP" lab check 2>&1); then
		why=${why#skep: }
	elif ! type -P curl >/dev/null; then
		why="curl is not installed"
	elif real_engines; then
		tour_swarm
		return
	else
		why="real ones did not come up; the reason stands above"
	fi
	if [ "$mode" = real ]; then
		echo "No real Docker Engine can run here: $why" >&2
		exit 1
	fi
	simulated "$why"
}

case "${1:-} ${2:-auto}" in
"up auto" | "up real" | "up simulated") up "${2:-auto}" ;;
"down auto") down ;;
*)
	echo "usage: demo.sh up [auto|real|simulated] | down" >&2
	exit 2
	;;
esac
