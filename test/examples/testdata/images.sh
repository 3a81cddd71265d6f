#!/bin/sh
# Gives the engine in $DOCKER_HOST stand-ins for the public images of the examples, made of this machine's programs.
#
#   images.sh debian POSTGRES_BIN
#   images.sh traefik PROGRAM
#   images.sh caddy PROGRAM
set -eu
root=$(mktemp -d "$PWD/image.XXXXXX")
mkdir -p "$root/etc" "$root/usr/bin" "$root/usr/local"
mkdir -m 1777 "$root/tmp"

# libraries FILE...: prints the libraries that some files need. The dynamic loader is always among them.
libraries() { ldd /bin/sh "$@" 2>/dev/null | sed -n 's|^\t[^/]*\(/[^ ]*\) .*|\1|p'; }

# import NAME [FLAG...]: makes an image of $root, and of the paths on standard input. Unlike a copy, tar keeps the
# times of files, without which Python would compile its modules at each start.
import() {
	name=$1
	shift
	sort -u | sed 's|^/||' >"$root.list"
	tar -ch --exclude='config-3.*' --exclude=man --exclude=test --exclude=tests \
		-C / -T "$root.list" -C "$root" etc tmp usr | docker import "$@" - "$name"
}

# The image has already what the Dockerfile of examples/patroni installs. Its apt-get only compares the list.
debian() {
	packages="curl etcd-server haproxy patroni postgresql python3-etcd"
	cat >"$root/usr/bin/apt-get" <<-END
		#!/bin/sh
		case \$* in
		update | *" --no-install-recommends $packages") ;;
		*) echo "this image stands in only for: $packages" >&2 && exit 1 ;;
		esac
	END
	chmod +x "$root/usr/bin/apt-get"
	printf 'root:x:0:0::/:/bin/sh\npostgres:x:70:70::/var/lib/postgresql:/bin/sh\n' >"$root/etc/passwd"
	printf 'root:x:0:\npostgres:x:70:\n' >"$root/etc/group"
	mkdir -p "$root/usr/share/zoneinfo" # PostgreSQL needs the directory, and has GMT built in

	stdlib=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
	# What Patroni imports differs between the releases of Debian.
	modules=$(find /usr/lib/python3/dist-packages -maxdepth 1 |
		grep -E '/(patroni.*|etcd|dns|urllib3|yaml|psycopg2|psutil|click|dateutil|prettytable.*|wcwidth|pkg_resources|(six|[cy]diff)\.py)$')
	programs="/bin/sh /bin/cat /bin/ln /bin/rm /bin/sleep /usr/bin/install /usr/bin/curl /usr/bin/etcd /usr/sbin/haproxy
		/usr/bin/patroni /usr/bin/patronictl /usr/bin/python3"
	for name in initdb pg_basebackup pg_controldata pg_ctl pg_isready pg_rewind pg_waldump postgres psql; do
		programs="$programs $1/$name"
	done
	for name in dict_snowball libpqwalreceiver plpgsql; do
		programs="$programs ${1%/bin}/lib/$name.so"
	done
	# shellcheck disable=SC2046,SC2086 # lists of paths
	{
		printf '%s\n' $programs "$stdlib" $modules /usr/share/postgresql /usr/lib/locale/C.utf8
		libraries $programs $(find "$stdlib/lib-dynload" $modules -name '*.so')
	} | import debian:12-slim
}

case $1 in
debian) debian "$2" ;;
traefik)
	ln -s "$2" "$root/usr/bin/traefik"
	libraries "$2" | import traefik:3 --change 'ENTRYPOINT ["/usr/bin/traefik"]'
	;;
caddy) { echo "$2" && libraries "$2"; } | import caddy:2 --change 'ENV HOME=/tmp' ;;
esac
