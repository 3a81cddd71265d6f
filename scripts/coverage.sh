#!/bin/sh
# Runs the tests of these packages, and prints the share of the statements of internal/ that they
# execute, in their own processes or in skep. `make coverage` calls it. bin/coverage.out has the details,
# for `go tool cover`. Processes that tests kill or start with an empty environment are not counted.
set -eu

module=$(go list -m)
cover="-cover -coverpkg=$module/internal/...,$module/cmd/skep" # without main, skep would write nothing
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export SKEP_BIN="$work/skep" GOCOVERDIR="$work/counters"
mkdir -p bin "$GOCOVERDIR"

status=0
# shellcheck disable=SC2086 # a list of flags
go build $cover -o "$SKEP_BIN" ./cmd/skep
# The go command gives tests a GOCOVERDIR of its own; env replaces it.
# shellcheck disable=SC2086
go test $cover -vet=off -count=1 -p 3 -parallel 2 -timeout 40m -exec "env GOCOVERDIR=$GOCOVERDIR" "$@" \
	-args -test.gocoverdir="$GOCOVERDIR" >"$work/output" || status=$?
sed 's/[[:space:]]*coverage: .*//' "$work/output" # of single packages

go tool covdata textfmt -i "$GOCOVERDIR" -pkg "$module/internal/..." -o bin/coverage.out
awk 'NR > 1 { all += $2; if ($3 > 0) run += $2 }
	END { printf "coverage: %.2f %% (%d of %d statements)\n", 100 * run / all, run, all }' bin/coverage.out
exit $status
