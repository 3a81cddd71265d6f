#!/bin/sh
# Builds packages, container images and archives of this checkout for Linux, and an archive for each
# further target, such as darwin/arm64:
#
#   packaging/build.sh DIRECTORY [SYSTEM/ARCH...]
set -eu
out=$(realpath -m "$1")
shift
cd "$(dirname "$0")/.."
built=$(mktemp -d)
trap 'rm -rf "$built"' EXIT
mkdir -p "$out" "$built/man"
rm -f "$out"/skep[-_]* # of other commits: apt install ./skep_*.deb is to find one

# Without a tag, the version comes before the release that it leads to.
release=$(sed -n 's/^const Version = "\(.*\)"/\1/p' internal/lib/version/version.go)
case " $(git tag --points-at HEAD | tr '\n' ' ')" in
*" v$release "*) VERSION=$release ;;
*) VERSION=$release~$(TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S).$(git rev-parse --short HEAD) ;;
esac
export VERSION

# With the same settings in each go command, this machine's target is compiled only once.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0

# build SYSTEM ARCH writes the program and the licences of its parts into $built, and its archive into $out.
build() {
	echo "skep: building for $1/$2"
	GOOS=$1 GOARCH=$2 go build -buildvcs=true -ldflags="-s -w" -o "$built/" ./cmd/skep
	GOOS=$1 GOARCH=$2 packaging/licenses.sh >"$built/THIRD-PARTY-LICENSES"
	archive=$out/skep_${VERSION}_$1_$2
	case $1 in
	windows) zip -qjX "$archive.zip" "$built/skep.exe" LICENSE "$built/THIRD-PARTY-LICENSES" ;;
	*) tar -czf "$archive.tar.gz" --owner=0 --group=0 LICENSE -C "$built" skep THIRD-PARTY-LICENSES ;;
	esac
}

# Only committed files: the tutorial puts a password into examples/shop.
git -c tar.umask=022 archive HEAD examples | tar -xp -C "$built"
go run ./cmd/skep-docs man "$built/man"
gzip -9n "$built"/man/*
go run ./cmd/skep completion bash >"$built/skep.bash"
go run ./cmd/skep completion fish >"$built/skep.fish"
go run ./cmd/skep completion zsh >"$built/_skep"
for ARCH in ${ARCHS:-amd64 arm64}; do
	export ARCH BUILT="$built"
	build linux "$ARCH"
	for format in deb rpm; do
		go tool -modfile=packaging/go.mod nfpm package --config packaging/nfpm.yaml --packager $format --target "$out"
	done
	go -C packaging run ./image -arch "$ARCH" -tag "skep:$(echo "$VERSION" | tr '~' -)" -o "$out/skep-image-$ARCH.tar" \
		"$built/skep" "$PWD/LICENSE" "$built/THIRD-PARTY-LICENSES"
done
for target; do
	build "${target%/*}" "${target#*/}"
done
ls -l "$out"
