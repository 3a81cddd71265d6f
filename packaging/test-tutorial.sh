# Runs the blocks of docs/start/tutorial.md on the machines 1 to 3 and a laptop. After each section, it calls the function
# check_HEADING. The machines' disk has the packages of Debian already, and test-internet.sh has the other servers.
#
# With $SKEP_KEEP set, a failure keeps the machines. Change the page or this file, and write the name of a function
# of this file, with its arguments, into the pipe that the test names.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh and test-internet.sh

page=$here/../docs/start/tutorial.md
laptop=5

fail() {
	echo "FAIL: $*" >&2
	exit 1
}
# await waits up to six minutes for a command to succeed.
await() {
	deadline=$(($(date +%s) + 360))
	until "$@" >"$work/output" 2>&1; do
		[ "$(date +%s)" -lt $deadline ] || fail "$* does not succeed: $(tail -n 20 "$work/output")"
		sleep 2
	done
}
# prints reports whether a command succeeds with this output. Line breaks count as spaces.
prints() {
	expected=$1
	shift
	output=$("$@") || return 1
	output=$(echo "$output" | paste -s -d ' ')
	[ "$output" = "$expected" ] || { echo "$* prints \"$output\", not \"$expected\"" >&2 && return 1; }
}
# run runs a script in the home directory of a machine: run NUMBER SCRIPT
run() { on "$1" sh -ec "cd; $2" </dev/null; }
local_docker() { on $laptop docker "$@" </dev/null; }
visit() { run $laptop 'curl --silent --show-error --fail --connect-timeout 10 --max-time 20 https://shop.example.com'; }
replicas() { local_docker stack services --format '{{.Name}}={{.Replicas}}' "$1" | sort; }
# machine_of prints the number of the machine with the only task of a service.
machine_of() { local_docker service ps --filter desired-state=running --format '{{.Node}}' "$1" | tr -d n; }

start_machines() {
	echo "== three machines and a laptop"
	for n in 1 2 3; do create $n n$n; done
	create $laptop laptop
	home=$work/$laptop/root/root
	mkdir -p "$home/.ssh" "$home/bin/packages"
	cp "$work"/packages/skep_*.deb "$home/bin/packages"
	tar -xzf "$packages"/skep_*_linux_"$arch.tar.gz" -C "$work/$laptop/root/usr/bin" skep
	chroot "$work/$laptop/root" ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
	echo "*.example.com $(cat "$disk/etc/ssh/ssh_host_ed25519_key.pub")" >"$home/.ssh/known_hosts"
	cp "$internet/acme-root.pem" "$work/$laptop/root/etc/ssl/certs/ca-certificates.crt"
	for n in 1 2 3; do
		install -D -m 600 "$home/.ssh/id_ed25519.pub" "$work/$n/root/root/.ssh/authorized_keys"
		cat "$internet/ca.pem" >>"$work/$n/root/etc/ssl/certs/ca-certificates.crt"
	done
	for n in 1 2 3 $laptop; do
		echo "nameserver $internet_address" >"$work/$n/root/etc/resolv.conf"
		: >"$work/$n/root/etc/apt/sources.list"
		boot $n
	done
	# The laptop has no engine, and is outside of the network that the firewall trusts.
	run $laptop "systemctl stop docker.socket docker containerd
		ip address flush dev eth0
		ip address add 198.51.100.5/24 dev eth0
		ip route add default via $internet_address"
}

# split_page writes each block, except those with output, to $work/blocks/SECTION.LINE, and prints the sections.
split_page() {
	rm -rf "$work/blocks"
	mkdir "$work/blocks"
	sed "s/_amd64/_$arch/" "$page" | awk -v dir="$work/blocks" '
		/^```/ { file = file ? "" : $0 == "```text" ? "/dev/null" : sprintf("%s/%s.%04d", dir, section, NR); next }
		file { print >file; next }
		/^## / { section = tolower(substr($0, 4)); gsub(/ /, "_", section); print section }'
}

run_blocks() {
	split_page >/dev/null
	for block in "$work/blocks/$1".*; do
		[ -e "$block" ] || continue
		first=$(head -n 1 "$block")
		case $first in
		"# on the laptop") run $laptop "$(cat "$block")" ;;
		"# on the laptop, until Ctrl+C") run $laptop "$(cat "$block") >background.log 2>&1 & echo \$! >background.pid" ;;
		"# on each machine") for n in 1 2 3; do run $n "$(cat "$block")"; done ;;
		"# "*.yml) cp "$block" "$work/$laptop/root/root/${first#\# }" ;;
		*) fail "the block in line ${block##*.} does not say where it belongs" ;;
		esac
	done
}

section() {
	case $1 in
	an_update) start_visitor ;;
	restoring_*) before=$(rows) ;;
	when_a_machine_fails) lose_machine ;;
	esac
	run_blocks "$1"
	"check_$1"
}

run_tutorial() {
	mkfifo "$work/again"
	for heading in $(split_page); do
		echo "== $heading ($(date +%T))"
		next="section $heading"
		while :; do
			# In the background, because set -e has no effect in a condition.
			# shellcheck disable=SC2086 # a function and its arguments
			(
				. "$here/test-tutorial.sh"
				$next
			) &
			job=$! status=0
			wait $job || status=$?
			job=""
			[ $status != 0 ] || break
			[ -n "${SKEP_KEEP:-}" ] || fail "$next: $(local_docker stack ps --no-trunc shop 2>&1)"
			echo "The machines are kept. To go on: echo $next >$work/again"
			read -r next <"$work/again"
		done
	done
}

check_packages() {
	for n in 1 2 3; do
		on $n skep socket status
		await prints true on $n docker info --format '{{.LiveRestoreEnabled}}'
	done
	# The package has the pages that its units name.
	run 1 "grep -ho '/usr/share/doc/skep/.*' /usr/lib/systemd/system/skep* | xargs ls"
}

check_firewall() {
	for n in 1 2 3; do on $n ufw status | grep -x 'Status: active'; done
}

# is_closed fails unless the firewall of n1 drops the laptop's connections to a port that n2 can reach.
is_closed() {
	on 2 timeout 10 bash -c "</dev/tcp/192.0.2.1/$1"
	status=0
	on $laptop timeout 3 bash -c "</dev/tcp/192.0.2.1/$1" || status=$?
	[ $status = 124 ] || fail "the firewall does not drop connections to port $1"
}

managers() { on 1 docker node ls --filter label=skep --filter role=manager --format '{{.Hostname}}={{.Status}}'; }
check_three_managers() {
	await prints "n1=Ready n2=Ready n3=Ready" managers
	is_closed 2377
}

check_a_context_on_the_laptop() { prints "n1 3" local_docker info --format '{{.Name}} {{.Swarm.Managers}}'; }

check_the_application() { run $laptop 'sh -n shop/index.cgi && test -s shop/Dockerfile'; }

# web_tasks counts the containers of shop_web that are listed at the socket of a task on n1.
web_tasks() {
	run 1 "export DOCKER_HOST=unix:///run/docker-engine.sock
		pid=\$(docker inspect --format '{{.State.Pid}}' \$(docker ps --quiet --filter name=$1))
		docker -H unix:///proc/\$pid/root/docker.sock ps --quiet --filter name=shop_web | wc -l"
}
check_the_stack() {
	prints "shop_db=1/1 shop_traefik=1/1 shop_web=3/3" replicas shop
	await on 1 skep doctor

	echo "== a task with skep.socket=cluster sees the containers of other nodes"
	set -- service create --quiet --detach --init --constraint node.hostname==n1 \
		--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock
	local_docker "$@" --name one-node busybox:musl sleep 1000
	local_docker "$@" --name all-nodes --container-label skep.socket=cluster busybox:musl sleep 1000
	await prints 1 web_tasks one-node
	await prints 3 web_tasks all-nodes
	local_docker service rm one-node all-nodes
}

rows() { local_docker exec shop_db.1 psql -U postgres -Atc 'SELECT count(*) FROM visits'; }
# The laptop trusts only the root certificate of the ACME server.
check_the_first_request() {
	prints 1 rows
	for n in 1 2 3; do
		prints "Hello, visitor $((n + 1))" \
			on $laptop curl -sS --resolve "shop.example.com:443:192.0.2.$n" https://shop.example.com
	done
	prints https://shop.example.com/ on $laptop curl -sS -o /dev/null -w '%{redirect_url}' http://shop.example.com
}

# start_visitor sends requests, and writes the answers to $work/visits, as long as $work/visiting exists.
start_visitor() {
	touch "$work/visiting"
	while [ -e "$work/visiting" ]; do
		visit 2>&1 || echo failed
		sleep 0.1
	done >"$work/visits" &
	visitor=$!
	trap 'rm -f "$work/visiting"' EXIT
}

check_an_update() {
	await prints completed local_docker service inspect --format '{{.UpdateStatus.State}}' shop_web
	image=$(local_docker service ls --filter name=shop_web --format '{{.Image}}')
	await prints "$image $image $image" local_docker ps --filter name=shop_web --format '{{.Image}}'
	sleep 20 # Traefik would still use the address of the last old task
	rm "$work/visiting"
	wait $visitor
	! grep -vE '^(Hello|Welcome), visitor [0-9]+$' "$work/visits" || fail "requests have failed"
	head -n 1 "$work/visits" | grep Hello
	tail -n 1 "$work/visits" | grep Welcome
	prints $(($(wc -l <"$work/visits") + 4)) rows
}

# services_page opens the link of skep ui, and prints a page below the path of the cookie that it gets.
services_page() {
	home=$work/$laptop/root/root
	link=$(grep -o 'http://.*' "$home/background.log" | tail -n 1)
	run $laptop "curl -fsS -c cookies -o /dev/null '$link'" || return 1
	path=$(tail -n 1 "$home/cookies" | cut -f 3)
	run $laptop "curl -fsS -b cookies '${link%/*}${path%/}/services'"
}
ui_shows() { services_page | grep -q "$1"; }
check_a_look_around() {
	await ui_shows shop_web
	run $laptop 'xargs kill <background.pid'
}

check_backups() {
	for n in 1 2 3; do
		[ -n "$(on $n systemctl show -P NextElapseUSecRealtime skep-backup.timer)" ] || fail "n$n has no timer"
	done
}

# Each restore ends with one visit.
check_restoring_the_database() { prints $((before + 1)) rows; }
check_restoring_the_swarm() {
	prints $((before + 1)) rows
	prints "n1=Ready n2=Ready n3=Ready" managers
	prints "Ready Ready Ready" local_docker node ls --format '{{.Status}}'
	await prints "shop_db=1/1 shop_traefik=1/1 shop_web=3/3" replicas shop
	await on $laptop skep doctor
}

# count prints how often a text is in an answer of a machine's loopback address: count NUMBER PORT/PATH TEXT
count() { on "$1" curl --silent --show-error --fail "http://127.0.0.1:$2" | grep -o "$3" | wc -l; }
check_alerts() {
	await prints "monitoring_alertmanager=3/3 monitoring_prometheus=3/3" replicas monitoring
	rules=$(grep -c -- '- alert:' "$here/prometheus/alerts.yaml")
	for n in 1 2 3; do
		await prints 3 count $n 9090/api/v1/targets '"health":"up"'
		await prints "$rules" count $n 9090/api/v1/rules '"health":"ok"'
		await prints 0 count $n 9090/api/v1/alerts '"alertname"'
	done
	is_closed 9323
	[ ! -s "$internet/pages" ] || fail "a healthy swarm has alerts: $(cat "$internet/pages")"
}

# lose_machine cuts the power of Traefik's machine, or of another one if that has the database, too. Then it does what
# the page says in words.
lose_machine() {
	before=$(rows) db=$(machine_of shop_db) lost=$(machine_of shop_traefik)
	[ "$lost" != "$db" ] || lost=$((db % 3 + 1))
	echo "n$lost loses its power; Traefik is on n$(machine_of shop_traefik), the database on n$db"
	env kill -KILL "$(init_of "$lost")"
	began=$(date +%s)
	local_docker context update production --docker "host=ssh://root@n$db.example.com"
	await prints "Down" local_docker node ls --filter "name=n$lost" --format '{{.Status}}'
	await prints "shop_db=1/1 shop_traefik=1/1 shop_web=3/3" replicas shop
	remove_address "192.0.2.$lost"
}

check_when_a_machine_fails() {
	await visit
	echo "the site answers after $(($(date +%s) - began)) s"
	[ "$(rows)" -gt "$before" ] || fail "the database has $(rows) rows, and had $before"
	await grep "\"alertname\":\"SkepNodeDown\",\"hostname\":\"n$lost\"" "$internet/pages"
	echo "the alert arrives after $(($(date +%s) - began)) s"
}
