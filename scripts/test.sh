#!/bin/sh
# Runs `go test` for the Makefile: scripts/test.sh NAME ARGUMENT...
#
# It prints a line for each package, and then what has failed and what was skipped. bin/NAME.json gets
# all events. Tests start the Docker Engine in $DOCKERD, or else the version $ENGINE of engine.sh.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
events=$root/bin/$1.json
shift

if [ -z "${DOCKERD:-}" ] && [ "${ENGINE:-system}" != system ]; then
	DOCKERD=$("$root/scripts/engine.sh" "$ENGINE")
	export DOCKERD
fi
mkdir -p "$root/bin"
# The race detector needs cgo. These two tools do not, and would be compiled again.
plain_go() { CGO_ENABLED=0 go -C "$root" "$@"; }
gotestsum=$(plain_go tool -n gotestsum)
status=0
# `make check` runs vet.
"$gotestsum" --format pkgname --format-hide-empty-pkg --hide-summary skipped --jsonfile "$events" -- -vet=off "$@" || status=$?
plain_go run ./test/skipped <"$events"
exit $status
