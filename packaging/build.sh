#!/bin/sh
# Builds packages and container images of the last commit: packaging/build.sh DIRECTORY
set -eu
out=$(realpath -m "$1")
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

go run ./cmd/skep-docs man "$built/man"
gzip -9n "$built"/man/*
for ARCH in ${ARCHS:-amd64 arm64}; do
	export ARCH BUILT="$built"
	CGO_ENABLED=0 GOOS=linux GOARCH=$ARCH go build -buildvcs=true -trimpath -ldflags="-s -w" -o "$built/skep" ./cmd/skep
	if [ ! -e "$built/_skep" ]; then
		go run ./cmd/skep completion bash >"$built/skep.bash"
		go run ./cmd/skep completion fish >"$built/skep.fish"
		go run ./cmd/skep completion zsh >"$built/_skep"
	fi
	for format in deb rpm; do
		go tool -modfile=packaging/go.mod nfpm package --config packaging/nfpm.yaml --packager $format --target "$out"
	done
	go -C packaging run ./image -arch "$ARCH" -tag "skep:$(echo "$VERSION" | tr '~' -)" -o "$out/skep-image-$ARCH.tar" "$built/skep"
done
ls -l "$out"
