#!/bin/sh
# Builds skep as it was at a commit or tag, once, and prints the path of the program:
#
#   $(scripts/released.sh v0.1.0) daemon
set -eu
cd "$(dirname "$0")/.."

commit=$(git rev-parse --quiet --verify "$1^{commit}") || {
	echo "skep: this clone has no commit $1; to get all of them: git fetch --unshallow --tags" >&2
	exit 1
}
# Outside of the checkout, so that a new one need not build it again.
program=${XDG_CACHE_HOME:-$HOME/.cache}/skep/released/$commit/skep
if [ ! -x "$program" ]; then
	source=$(mktemp -d)
	trap 'rm -rf "$source"' EXIT
	git archive --output "$source/skep.tar" "$commit"
	tar -xf "$source/skep.tar" -C "$source"
	(cd "$source" && go build -buildvcs=false -trimpath -o "$source/skep" ./cmd/skep) >&2
	install -D "$source/skep" "$program.$$" # others may build it at the same time
	mv "$program.$$" "$program"
fi
echo "$program"
