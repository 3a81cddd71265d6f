#!/bin/sh
# Puts a version of Docker Engine for tests into a cache folder, with its command line, and
# prints the path of its dockerd:
#
#   DOCKERD=$(scripts/engine.sh 28) skep lab up
#
# Versions are 20.10, 26, 28, 29, "newest" for the newest that Debian packages, and "system"
# for the installed one. $SKEP_ENGINES is the cache (default /var/cache/skep/engines); delete
# a version's folder there to download it anew. The system's packages stay as they are.
set -eu

version=${1:-newest}
cache=${SKEP_ENGINES:-/var/cache/skep/engines}
runc=github.com/opencontainers/runc@v1.4.4 # Debian's newer ones need a newer libc
# The newest release of Engine 29 whose modules can all be downloaded.
moby=github.com/moby/moby/v2 moby_tag=v2.0.0-beta.24 moby_version=29.8

PATH=$PATH:/usr/sbin:/sbin
export CGO_ENABLED=1 # runc and dockerd need it, and the Makefile turns it off
say() { echo "skep: $*" >&2; }
fail() {
	say "$@"
	exit 1
}

packages="docker.io docker-cli containerd"
case $version in
system) ;;
20.10) suite=bookworm packages="docker.io containerd" ;;
26) suite=trixie ;;
28 | newest) suite=sid ;;
29) suite=sid ;; # dockerd and docker-proxy are built
*) fail "engine \"$version\": want 20.10, 26, 28, 29, newest or system" ;;
esac

# Where this system gets Debian's packages from; empty on other distributions, whose only
# version is the installed one.
debian=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' 2>/dev/null | head -n 1)
installed=$(dockerd --version 2>/dev/null | sed -n 's/^Docker version \([0-9.]*\).*/\1/p')
# Without root no engine runs, and tests only want to hear of one.
if [ "$version" = system ] || [ "$(id -u)" != 0 ] || { [ "$version" = newest ] && [ -z "$debian" ]; }; then
	command -v dockerd || fail "no Docker Engine is installed here"
	exit
fi
case $installed in "$version".*)
	command -v dockerd
	exit
	;;
esac

# Several packages of tests may want the same engine. One that is there need not wait for another.
if [ ! -x "$cache/$version/dockerd" ]; then
	mkdir -p "$cache"
	exec 9>"$cache/lock"
	flock 9
fi
if [ -x "$cache/$version/dockerd" ]; then
	echo "$cache/$version/dockerd"
	exit
fi
[ -n "$debian" ] || fail "Docker Engine $version can be had on Debian only; name a dockerd of your own in \$DOCKERD"
say "downloading Docker Engine $version into $cache"
new=$cache/new
rm -rf "$new"
mkdir -p "$new/programs" "$new/apt/sources" "$new/apt/lists/partial" "$new/apt/cache/archives/partial"

cat >"$new/apt/sources/debian.sources" <<END
Types: deb
URIs: $debian
Suites: $suite
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg
END
# suite_apt runs apt-get on this suite alone, with lists of its own.
suite_apt() {
	apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$new/apt/sources" \
		-o Dir::State::lists="$new/apt/lists" -o Dir::Cache="$new/apt/cache" -o APT::Sandbox::User=root "$@" >&2
}
suite_apt update
# shellcheck disable=SC2086 # a list of packages
(cd "$new/apt" && suite_apt -t "$suite" download $packages)
for package in "$new"/apt/*.deb; do
	dpkg -x "$package" "$new/apt"
done
for program in docker dockerd docker-proxy containerd containerd-shim-runc-v2; do
	mv "$new"/apt/usr/*bin/$program "$new/programs/"
done

GOBIN=$new/programs go install -tags seccomp "$runc" >&2
if [ "$version" = 29 ]; then
	say "building Docker Engine $moby_version, which takes some minutes"
	mkdir "$new/module"
	(
		cd "$new/module"
		go mod init engine
		go get -tool "$moby/cmd/dockerd@$moby_tag" "$moby/cmd/docker-proxy@$moby_tag"
		# Without inlining, the compiler needs half the time.
		go build -o ../programs -gcflags='all=-dwarf=false -l' -gcflags=std=-dwarf=false \
			-ldflags "-w -X $moby/dockerversion.Version=$moby_version" "$moby/cmd/dockerd" "$moby/cmd/docker-proxy"
	) >&2
	if command -v micromamba >/dev/null; then
		micromamba create --yes --quiet --prefix "$new/conda" --override-channels --channel conda-forge docker-cli=29 >&2
		cp "$new/conda/bin/docker" "$new/programs/"
	fi
fi

got=$("$new/programs/dockerd" --version | sed -n 's/^Docker version \([0-9.]*\).*/\1/p')
case $version:$got in
newest:?* | "$version:$version".*) ;;
*) fail "Debian's $suite has Docker Engine ${got:-of an unknown version} instead of $version" ;;
esac
mv "$new/programs" "$cache/$version"
rm -rf "$new"
echo "$cache/$version/dockerd"
