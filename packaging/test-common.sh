# The functions of the tests that run in a machine.
# shellcheck shell=sh

step() { echo "== $*"; }
fail() {
	echo "FAIL: $*" >&2
	journalctl --no-pager -n 50 -u skep -u skep-daemon -u skep-docker-socket >&2
	exit 1
}
apt() { output=$(apt-get -qq -o APT::Install-Recommends=false "$@" 2>&1) || fail "apt-get $*: $output"; }
# await waits up to two minutes for a command to succeed.
await() {
	tries=0
	until "$@" >/dev/null 2>&1; do
		tries=$((tries + 1))
		[ $tries -lt 120 ] || fail "$* does not succeed"
		sleep 1
	done
}
skep() { docker -H unix:///run/skep.sock "$@"; }
containers() {
	docker -H "$(engine)" ps -q --no-trunc | sort |
		xargs -r docker -H "$(engine)" inspect --format '{{.Id}} {{.State.StartedAt}}'
}
engine() { if [ -L /run/docker.sock ]; then echo unix:///run/docker-engine.sock; else echo unix:///run/docker.sock; fi; }
# says fails unless the output of a command has a text.
says() {
	text=$1
	shift
	output=$("$@" 2>&1) || true
	case $output in *"$text"*) ;; *) fail "$* does not say \"$text\": $output" ;; esac
}
is_skep() { timeout 60 docker version --format '{{range .Server.Components}}{{.Name}} {{end}}' | grep -qw skep; }
is_plain() { timeout 60 docker version >/dev/null && ! is_skep; }
# has_no_trace fails if anything of skep socket on is left.
has_no_trace() {
	is_plain || fail "docker does not talk to the plain engine"
	left=$(find /run /etc/systemd/system -maxdepth 2 \( -name 'docker-engine.sock' -o -name 'docker.sock.new' -o \
		-name '*docker-socket*' -o -path /run/docker.sock -type l \))
	[ -z "$left" ] || fail "left over: $left"
}
