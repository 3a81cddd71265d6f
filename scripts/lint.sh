#!/bin/sh
# Runs golangci-lint and test/stepcheck, each on the lines that were added or changed since a commit,
# whether they are committed or not. Older lines are not linted.
set -eu
cd "$(dirname "$0")/.."
root=$PWD

golangci_base=83225619e877e1c5d5b178ed80877be001871fa0 # Sort internal/ into eleven folders that show the two products
stepcheck_base=08d4fdfa80a00b55ed2b1478271a05a35058ca08 # Reword a row of the rollback's page

# without_history reports that the checkout does not show which lines are new. make ci fails then.
without_history() {
	echo "skep: $*" >&2
	[ "${SKEP_TEST_STRICT:-}" != 1 ] || exit 1
}
if [ ! -e .git ] || ! git rev-parse --quiet --verify HEAD >/dev/null; then
	without_history "golangci-lint and stepcheck are skipped: they check new lines, and this source tree has no commits"
	exit 0
fi

# base_for LINTER COMMIT prints COMMIT, or the oldest commit of a shallow clone that lacks it.
base_for() {
	if git merge-base --is-ancestor "$2" HEAD 2>/dev/null; then
		echo "$2"
		return
	fi
	without_history "this clone lacks commit $2, so $1 checks only lines that are newer than" \
		"its oldest commit; to check all new lines, run git fetch --unshallow"
	git rev-list --first-parent --max-parents=0 HEAD
}

status=0
base=$(base_for stepcheck "$stepcheck_base")
go run ./test/stepcheck "$base" || status=1

base=$(base_for golangci-lint "$golangci_base")

# Files that were only moved have no new lines.
changed=$(
	git diff --name-only --find-renames=100% --diff-filter=AM "$base" -- '*.go'
	git ls-files --others --exclude-standard -- '*.go'
)
[ -n "$changed" ] || exit $status

# The linter has a module of its own, so that its dependencies do not affect those of skep.
linter=$(go -C scripts/lint tool -n golangci-lint)
for module in . packaging test/clients; do
	# The packages of this module that have changed files and are built on this system.
	packages=$(cd "$module" && go list -find -f '{{.Dir}}' ./...)
	packages=$(echo "$changed" | sed "s|^|$root/|; s|/[^/]*\$||" | sort -u | grep -Fx "$packages") || continue
	(cd "$module" && echo "$packages" | tr '\n' '\0' |
		xargs -0 "$linter" run --config "$root/.golangci.yml" --new-from-rev "$base" --show-stats=false) || status=1
done
exit $status
