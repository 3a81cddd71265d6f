#!/bin/sh
# Builds all files of a release from a tag, whatever the working tree contains:
#
#   packaging/release.sh v0.5.0 bin/release
#
# The directory must be missing or empty. It gets all files or none.
set -eu

fail() {
	echo "skep: $*" >&2
	exit 1
}

if [ $# != 2 ] || [ -z "$1" ] || [ -z "$2" ]; then
	fail "name a tag and a directory: packaging/release.sh TAG DIRECTORY, or make release TAG=TAG"
fi
tag=$1 ref=refs/tags/$1
out=$(realpath -m -- "$2")
cd "$(dirname "$0")/.."

[ -e .git ] || fail "$PWD is not a git checkout; run this in a clone"
git show-ref --quiet --verify "$ref" || fail "this clone has no tag $tag; create it, or run git fetch --tags"
# An older build.sh would leave out the archives without an error.
git cat-file -e "$ref:packaging/release.sh" 2>/dev/null || fail "tag $tag is older than this command; tag a newer commit"
version=$(git show "$ref:internal/lib/version/version.go" | sed -n 's/^const Version = "\(.*\)"/\1/p')
[ "$tag" = "v$version" ] || fail "tag $tag has version.Version \"$version\"; name the tag v$version, or tag another commit"
[ ! -e "$out" ] || [ -z "$(ls -A "$out")" ] || fail "$out is not empty; remove it, or name another directory"
for program in go zip; do
	command -v $program >/dev/null || fail "a release needs $program; install it"
done

umask 022 # packages and archives keep the modes of their files
mkdir -p "$(dirname "$out")"
# Beside the directory, so that one rename delivers all files. Go's ./... skips names with a leading dot.
work=$(mktemp -d "$(dirname "$out")/.skep-release.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

# A repository instead of git archive, so that Go records the commit in the programs.
git init --quiet "$work/source"
git -C "$work/source" fetch --quiet --depth 1 "$PWD" "$ref:$ref"
git -C "$work/source" checkout --quiet "$ref"

ARCHS="amd64 arm64" GOWORK=off "$work/source/packaging/build.sh" "$work/files" darwin/amd64 darwin/arm64 windows/amd64 ||
	fail "the build of $tag failed; nothing was written to $out"
(cd "$work/files" && sha256sum skep* >SHA256SUMS)
mv -T "$work/files" "$out"
echo "skep: release $tag is in $out"
