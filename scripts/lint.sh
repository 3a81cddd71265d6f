#!/bin/sh
# Runs golangci-lint on the lines that were added or changed since the commit $base, whether they
# are committed or not. Older lines are not linted.
set -eu
cd "$(dirname "$0")/.."
root=$PWD

base=83225619e877e1c5d5b178ed80877be001871fa0 # Sort internal/ into eleven folders that show the two products

fail() {
	echo "skep: cannot tell which lines to lint: $*" >&2
	exit 1
}
# Without these checks, golangci-lint would only warn, and then lint all lines.
[ -e .git ] || fail "$root is not a git checkout; run this in a clone"
git merge-base --is-ancestor "$base" HEAD 2>/dev/null || {
	shallow=$(git rev-parse --is-shallow-repository)
	[ "$shallow" = false ] || fail "this shallow clone lacks commit $base; run git fetch --unshallow"
	fail "commit $base is not an ancestor of HEAD; rebase, or correct it in scripts/lint.sh"
}

# Files that were only moved have no new lines.
changed=$(
	git diff --name-only --find-renames=100% --diff-filter=AM "$base" -- '*.go'
	git ls-files --others --exclude-standard -- '*.go'
)
[ -n "$changed" ] || exit 0

# The linter has a module of its own, so that its dependencies do not affect those of skep.
linter=$(${GO:-go} -C scripts/lint tool -n golangci-lint)
status=0
for module in . packaging test/clients; do
	# The packages of this module that have changed files and are built on this system.
	packages=$(cd "$module" && ${GO:-go} list -find -f '{{.Dir}}' ./...)
	packages=$(echo "$changed" | sed "s|^|$root/|; s|/[^/]*\$||" | sort -u | grep -Fx "$packages") || continue
	(cd "$module" && echo "$packages" | tr '\n' '\0' |
		xargs -0 "$linter" run --config "$root/.golangci.yml" --new-from-rev "$base" --show-stats=false) || status=1
done
exit $status
