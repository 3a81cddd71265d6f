# A stand-in for the internet, in the network namespace of test.sh, which has no route to the real one:
#
#   names           dnsmasq
#   Debian's mirror BusyBox's httpd, with the packages that test.sh has downloaded
#   Docker Hub      docker-registry, with images that are assembled from this host's programs
#   Let's Encrypt   Pebble, which validates its challenges
#   a mail server   aiosmtpd, with STARTTLS and a password; it appends messages to $internet/mail
#   a pager         a script that appends requests to $internet/pages
#
# Traefik is $SKEP_TRAEFIK, or that in $PATH, or else micromamba installs it from conda-forge.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh

internet=$work/internet
internet_address=198.51.100.254
laptop_address=198.51.100.5
# The site's addresses in docs/operating/address.md.
floating_address=192.0.2.80
balancer_address=203.0.113.80

in_internet() { ip netns exec "$name" "$@"; }
local_curl() { in_internet curl --silent --show-error --fail --noproxy '*' --cacert "$internet/ca.pem" "$@"; }
# serve starts a server, with its log in $internet/NAME.log: serve NAME COMMAND
serve() {
	log=$internet/$1.log
	shift
	ip netns exec "$name" env -i PATH="$PATH" "$@" </dev/null >"$log" 2>&1 &
}

find_traefik() {
	traefik=${SKEP_TRAEFIK:-$(command -v traefik || echo /var/cache/skep/conda/bin/traefik)}
	[ ! -x "$traefik" ] || return 0
	traefik=/var/cache/skep/traefik/bin/traefik
	[ -x $traefik ] || micromamba create --yes --quiet --prefix /var/cache/skep/traefik -c conda-forge traefik || {
		echo "Traefik 3 is missing; set SKEP_TRAEFIK to the program" >&2
		exit 1
	}
}

start_internet() {
	[ ! -d "$internet" ] || return 0
	echo "== the internet"
	need apt-utils busybox-static caddy curl dnsmasq-base docker-registry haproxy openssl pebble postgresql prometheus \
		prometheus-alertmanager python3-aiosmtpd
	find_traefik
	mkdir -p "$internet/pager/cgi-bin"
	ip -n "$name" link set lo up
	ip -n "$name" address add 192.0.2.254/24 dev lan
	ip -n "$name" address add $internet_address/24 dev lan
	in_internet sysctl -qw net.ipv4.ip_forward=1
	(cd "$internet" && configure_servers)
	serve names dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file --user=root --no-resolv --no-hosts \
		--local=/#/ --addn-hosts="$internet/hosts" --log-facility=-
	serve registry docker-registry serve "$internet/registry.yml"
	serve pebble PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 \
		pebble -config "$internet/pebble.json" -dnsserver 127.0.0.1:53
	serve pager busybox httpd -f -p 127.0.0.1:8080 -h "$internet/pager"
	cp -rs "$disk-mirror/var/cache/apt/archives" "$internet/mirror"
	(cd "$internet/mirror" && apt-ftparchive packages . >Packages)
	serve mirror busybox httpd -f -p $internet_address:8081 -h "$internet/mirror"
	serve mail /usr/bin/python3 "$here/test-mail.py" $internet_address "$internet"
	serve proxy "$traefik" --entryPoints.https.address=$internet_address:443 --providers.file.filename="$internet/proxy.yml" \
		--serversTransport.rootCAs="$internet/ca.pem" --entryPoints.https.http.tls=true
	await local_curl http://127.0.0.1:5000/v2/
	await local_curl https://127.0.0.1:15000/roots/0 --output "$internet/acme-root.pem"
	publish busybox postgres
}

# publish puts images into the registry.
publish() {
	for image; do
		root=$internet/image
		mkdir -p "$root/bin" "$root/etc/ssl/certs"
		mkdir -m 1777 "$root/tmp"
		cp /bin/busybox "$root/bin"
		cp "$internet/ca.pem" "$root/etc/ssl/certs/ca-certificates.crt"
		printf '%s\n' root:x:0:0::/:/bin/sh postgres:x:999:999::/:/bin/sh nobody:x:65534:65534::/:/bin/sh \
			>"$root/etc/passwd"
		printf '%s\n' root:x:0: postgres:x:999: nogroup:x:65534: >"$root/etc/group"
		chroot "$root" /bin/busybox --install -s /bin
		"push_$image"
		rm -r "$root"
	done
}

# configure_servers writes certificates and configuration into the current directory.
configure_servers() {
	names="registry-1.docker.io acme-v02.api.letsencrypt.org acme-staging-v02.api.letsencrypt.org"
	names="$names mail.example.com pager.example.com deb.example.com"
	echo "$internet_address $names" >hosts
	for n in 1 2 3 4; do echo "192.0.2.$n n$n.example.com"; done >>hosts
	printf '%s\n' "$floating_address shop.example.com" "$laptop_address vault.example.com" >>hosts
	set -- -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256
	openssl req "$@" -subj /CN=internet -keyout ca.key -out ca.pem 2>openssl.log
	openssl req "$@" -subj /CN=servers -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key 2>openssl.log \
		-addext "subjectAltName=IP:127.0.0.1,DNS:$(echo "$names" | sed 's/ /,DNS:/g')" \
		-addext basicConstraints=CA:FALSE
	cat >registry.yml <<-END
		version: 0.1
		storage: {filesystem: {rootdirectory: $internet/registry}}
		http: {addr: "127.0.0.1:5000"}
	END
	cat >pebble.json <<-END
		{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
		  "certificate": "$internet/cert.pem", "privateKey": "$internet/key.pem", "httpPort": 80, "tlsPort": 443}}
	END
	cat >pager/cgi-bin/alerts <<-END
		#!/bin/sh
		head -c "\$CONTENT_LENGTH" >>$internet/pages
		printf 'Content-Type: text/plain\r\n\r\n'
	END
	chmod +x pager/cgi-bin/alerts
	touch mail pages
	cat >proxy.yml <<-END
		tls: {certificates: [{certFile: $internet/cert.pem, keyFile: $internet/key.pem}]}
		http:
		  routers:
		    registry: {rule: 'Host("registry-1.docker.io")', service: registry}
		    acme: {rule: 'HostRegexp("letsencrypt")', service: acme, middlewares: [directory]}
		    pager: {rule: 'Host("pager.example.com")', service: pager, middlewares: [cgi]}
		  middlewares:
		    directory: {replacePathRegex: {regex: ^/directory, replacement: /dir}}
		    cgi: {addPrefix: {prefix: /cgi-bin}}
		  services:
		    registry: {loadBalancer: {servers: [{url: "http://127.0.0.1:5000"}]}}
		    acme: {loadBalancer: {servers: [{url: "https://127.0.0.1:14000"}]}}
		    pager: {loadBalancer: {servers: [{url: "http://127.0.0.1:8080"}]}}
	END
}

# add_programs copies programs and their libraries into $root.
add_programs() {
	{
		printf '%s\n' "$@"
		ldd "$@" | sed -n 's|^\t[^/]*\(/[^ ]*\) .*|\1|p'
	} | sort -u | xargs cp --parents --dereference --remove-destination -t "$root"
}

digest() { echo "sha256:$(sha256sum | cut -d ' ' -f 1)"; }

# push_blob uploads a file, and prints its descriptor: push_blob REPOSITORY FILE TYPE
push_blob() {
	sum=$(digest <"$2")
	upload=$(local_curl -X POST --write-out '%header{location}' "http://127.0.0.1:5000/v2/$1/blobs/uploads/")
	local_curl --upload-file "$2" "$upload&digest=$sum"
	echo "{\"mediaType\": \"application/vnd.docker.$3\", \"size\": $(stat -c %s "$2"), \"digest\": \"$sum\"}"
}

# push uploads $root as an image: push REPOSITORY TAG FIELDS-OF-ITS-CONFIG
push() {
	tar -C "$root" --numeric-owner -cf "$internet/layer" .
	cat >"$internet/config" <<-END
		{"architecture": "$arch", "os": "linux", "created": "$(date -u +%FT%TZ)", "config": {$3}, "history": [{}],
		 "rootfs": {"type": "layers", "diff_ids": ["$(digest <"$internet/layer")"]}}
	END
	gzip -1f "$internet/layer"
	config=$(push_blob "$1" "$internet/config" container.image.v1+json)
	layer=$(push_blob "$1" "$internet/layer.gz" image.rootfs.diff.tar.gzip)
	type=application/vnd.docker.distribution.manifest.v2+json
	local_curl -X PUT -H "Content-Type: $type" "http://127.0.0.1:5000/v2/$1/manifests/$2" \
		--data "{\"schemaVersion\": 2, \"mediaType\": \"$type\", \"config\": $config, \"layers\": [$layer]}"
}

push_busybox() { push library/busybox musl '"Cmd": ["sh"]'; }

# Like the official image, this one needs the password from other hosts, and declares a volume.
push_postgres() {
	bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
	add_programs "$bin/postgres" "$bin/initdb" "$bin/psql" "$bin/pg_dump" "$bin/pg_isready" \
		"$bin/../lib/plpgsql.so" "$bin/../lib/dict_snowball.so"
	cp --parents -r /usr/share/postgresql /usr/share/zoneinfo "$root"
	install -d -o 999 -g 999 -m 700 "$root/var/lib/postgresql/data"
	install -d -o 999 -g 999 "$root/run/postgresql"
	ln -s /run "$root/var/run"
	cat >"$root/start" <<-'END'
		#!/bin/sh -e
		if [ ! -e "$PGDATA/PG_VERSION" ]; then
		  initdb --auth-local=trust --auth-host=scram-sha-256 --pwfile="$POSTGRES_PASSWORD_FILE"
		  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
		fi
		exec postgres -c 'listen_addresses=*'
	END
	chmod +x "$root/start"
	push library/postgres 17 '"Entrypoint": ["start-stop-daemon", "-S", "-c", "postgres", "-x", "/start"],
		"Env": ["PATH=/usr/local/bin:/bin:'"$bin"'", "PGDATA=/var/lib/postgresql/data"], "StopSignal": "SIGINT",
		"ExposedPorts": {"5432/tcp": {}}, "Volumes": {"/var/lib/postgresql/data": {}}'
}

# Like the official image, this one has no entry point, and keeps its certificates in /data.
push_caddy() {
	add_programs /usr/bin/caddy
	mkdir "$root/config" "$root/data"
	push library/caddy 2 '"Cmd": ["caddy", "run"], "Env": ["XDG_CONFIG_HOME=/config", "XDG_DATA_HOME=/data"],
		"ExposedPorts": {"80/tcp": {}, "443/tcp": {}, "443/udp": {}, "2019/tcp": {}}'
}

push_traefik() {
	add_programs /usr/bin/true # for the dynamic loader, which ldd does not list for every build of Traefik
	cp "$traefik" "$root/bin/traefik"
	push library/traefik 3 '"Entrypoint": ["/bin/traefik"], "ExposedPorts": {"80/tcp": {}}'
}

# push_monitor uploads an image of the Prometheus project: push_monitor NAME PROGRAM
push_monitor() {
	add_programs "$2"
	cp --parents -r /usr/share/prometheus "$root"
	install -d -o 65534 -g 65534 "$root/$1"
	push "prom/$1" latest "\"Entrypoint\": [\"$2\"], \"User\": \"nobody\", \"WorkingDir\": \"/$1\""
}
push_prometheus() { push_monitor prometheus /usr/bin/prometheus; }
push_alertmanager() { push_monitor alertmanager /usr/bin/prometheus-alertmanager; }
