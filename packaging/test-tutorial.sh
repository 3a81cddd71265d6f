# Runs the blocks of docs/start/tutorial.md on a laptop, which is the SFTP server too. The machines 1 to 3 have only SSH and
# systemd. After each section, it calls the function check_HEADING. Then the steps of test-guides.sh go on with the same site.
# test-internet.sh has the other servers.
#
# With $SKEP_KEEP set, a failure keeps the machines. Change the pages or these files, and write the name of a function, with
# its arguments, into the pipe that the test names. If that succeeds, the next step follows.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh and test-internet.sh

laptop=5
home=$work/$laptop/root/root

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
swarm_docker() { on "$(cat "$work/manager")" docker "$@" </dev/null; }
# visit requests the site, with more arguments for curl. The laptop trusts only the root certificate of the ACME server.
visit() { on $laptop curl --silent --show-error --fail --max-time 10 "$@" https://shop.example.com </dev/null; }
replicas() { swarm_docker stack services --format '{{.Name}}={{.Replicas}}' "$1" | sort; }
# machine_of prints the number of the machine with the only task of a service.
machine_of() { swarm_docker service ps --filter desired-state=running --format '{{.Node}}' "$1" | tr -d n; }
rows() { swarm_docker exec "$1_db.1" psql -U postgres -Atc 'SELECT count(*) FROM visits'; }

# start_laptop boots a machine with skep, the docker command and the packages, but without an engine. It is outside of the
# machines' network.
start_laptop() {
	create $laptop laptop
	echo 1 >"$work/manager"
	mkdir -p "$home/.ssh" "$home/bin/packages" "$home/examples"
	cp -r "$here/../examples/shop" "$home/examples"
	cp "$work"/packages/skep_*.deb "$home/bin/packages"
	tar -xzf "$packages"/skep_*_linux_"$arch.tar.gz" -C "$work/$laptop/root/usr/bin" skep
	chroot "$work/$laptop/root" ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
	echo "*.example.com $(cat "$disk-bare/etc/ssh/ssh_host_ed25519_key.pub")" >"$home/.ssh/known_hosts"
	cp "$internet/acme-root.pem" "$work/$laptop/root/etc/ssl/certs/ca-certificates.crt"
	echo "nameserver $internet_address" >"$work/$laptop/root/etc/resolv.conf"
	boot $laptop
	run $laptop "systemctl stop docker.socket docker containerd
		ip address flush dev eth0
		ip address add $laptop_address/24 dev eth0
		ip route add default via $internet_address"
	run $laptop "ssh-keygen -q -t ed25519 -N '' -f vault.key
		useradd --create-home shop
		install -D -o shop -m 600 vault.key.pub ~shop/.ssh/authorized_keys"
}

# start_bare boots a machine that has only SSH and systemd. The laptop can log in as root, and as admin, who may use sudo:
# start_bare NUMBER [private]
start_bare() {
	create "$1" "n$1" "$disk-bare"
	[ -z "${2:-}" ] || touch "$work/$1/private"
	root=$work/$1/root
	cat "$internet/ca.pem" >>"$root/etc/ssl/certs/ca-certificates.crt"
	echo "nameserver $internet_address" >"$root/etc/resolv.conf"
	echo "127.0.0.1 localhost n$1" >"$root/etc/hosts"
	echo "deb [trusted=yes] http://deb.example.com:8081/ ./" >"$root/etc/apt/sources.list"
	echo "admin ALL=(ALL) NOPASSWD: ALL" >"$root/etc/sudoers.d/admin"
	install -D -m 600 "$home/.ssh/id_ed25519.pub" "$root/root/.ssh/authorized_keys"
	boot "$1"
	run "$1" 'useradd --create-home admin; install -D -o admin -m 600 .ssh/authorized_keys ~admin/.ssh/authorized_keys'
}

start_machines() {
	start_laptop
	for n in 1 2 3; do start_bare $n; done
}

# split_page writes each block of a page, except those with output, to $work/blocks/SECTION.LINE, and prints the sections.
split_page() {
	rm -rf "$work/blocks"
	mkdir "$work/blocks"
	sed "s/_amd64/_$arch/" "$here/../docs/$1" | awk -v dir="$work/blocks" '
		/^```/ { file = file ? "" : $0 == "```text" ? "/dev/null" : sprintf("%s/%s.%04d", dir, section, NR); next }
		file { print >file; next }
		/^## / { section = tolower(substr($0, 4)); gsub(/ /, "_", section); print section }'
}

# run_blocks runs or saves each block of a section, as its first line says: run_blocks PAGE SECTION
run_blocks() {
	split_page "$1" | grep -qx "$2" || fail "$1 has no section $2"
	for block in "$work/blocks/$2".*; do
		[ -e "$block" ] || continue
		first=$(head -n 1 "$block") script=$(cat "$block")
		case $first in
		"# on the laptop") run $laptop "export RESTIC_PASSWORD=secret; $script" ;; # the variable answers a question
		"# on each machine") for n in 1 2 3; do run $n "$script"; done ;;
		"# on n1") run 1 "$script" ;;
		"# "*.*) cp "$block" "$home/${first#\# }" ;;
		x-skep:) ;; # test/docs compares these lines with examples/shop
		*) fail "the block in line ${block##*.} of $1 does not say where it belongs" ;;
		esac
	done
}

section() {
	run_blocks start/tutorial.md "$1"
	"check_$1"
}

run_tutorial() {
	step start_machines
	for heading in $(split_page start/tutorial.md); do
		[ "$heading" = what_can_go_wrong ] || step section "$heading"
	done
	for guide in add_machine remove_machine cut_machines shut_machines_down use_laptop use_traefik restore_swarm use_prometheus; do
		step $guide
	done
}

# step calls a function, as the files now define it.
step() {
	next=$*
	echo "== $next ($(date +%T))"
	while :; do
		# In the background, because set -e has no effect in a condition.
		# shellcheck disable=SC2086 # a function and its arguments
		(
			. "$here/test-tutorial.sh"
			. "$here/test-guides.sh"
			. "$here/test-install.sh"
			trap 'rm -f "$work/visiting"' EXIT
			$next
		) &
		job=$! status=0
		wait $job || status=$?
		job=""
		[ $status != 0 ] || break
		[ -n "${SKEP_KEEP:-}" ] || fail "$next: $(swarm_docker stack ps --no-trunc shop 2>&1)"
		[ -p "$work/again" ] || mkfifo "$work/again"
		echo "The machines are kept. To go on: echo $next >$work/again"
		read -r next <"$work/again"
	done
}

check_the_site() { publish caddy; }

check_install() {
	prints "n1=Ready n2=Ready n3=Ready" managers
	for n in 1 2 3; do
		on $n skep socket status
		prints true on $n docker -H unix:///run/docker-engine.sock info --format '{{.LiveRestoreEnabled}}'
		has_no_token $n
	done
	is_closed 2377
	run $laptop 'skep install root@n1.example.com root@n2.example.com root@n3.example.com' | grep 'Nothing is missing'
	set_up_addresses
	# The package has the pages that its units name.
	run 1 "grep -ho '/usr/share/doc/skep/.*' /usr/lib/systemd/system/skep* | xargs ls"
	# It also has the files that its pages link to.
	find "$work/1/root/usr/share/doc/skep" -name '*.md' | while read -r page; do
		for target in $(grep -o ']([^):#]\+[)#]' "$page" | tr -d ']()#'); do
			[ -e "${page%/*}/$target" ] || fail "${page#*/root} links to $target, which the package lacks"
		done
	done
}

# is_closed fails unless the firewall of n1 drops the laptop's connections to a port that n2 can reach.
is_closed() {
	on 2 timeout 10 bash -c "</dev/tcp/192.0.2.1/$1"
	status=0
	on $laptop timeout 3 bash -c "</dev/tcp/192.0.2.1/$1" || status=$?
	[ $status = 124 ] || fail "the firewall does not drop connections to port $1"
}

managers() { swarm_docker node ls --filter label=skep --filter role=manager --format '{{.Hostname}}={{.Status}}'; }

# has_no_token fails if a log of a machine has a join token. The journal has each command of sudo.
has_no_token() { ! run "$1" 'journalctl --no-pager; cat /var/log/skep-install.log' | grep SWMTKN || fail "n$1 has logged a token"; }

check_deploy() {
	prints "shop_caddy=1/1 shop_db=1/1 shop_web=3/3" replicas shop
	began=$(date +%s)
	await prints "Hello, visitor 1" visit
	echo "the site has its certificate after $(($(date +%s) - began)) s"
	for n in 1 2 3; do prints "Hello, visitor $((n + 1))" visit --resolve "shop.example.com:443:192.0.2.$n"; done
	prints https://shop.example.com/ on $laptop curl -sS -o /dev/null -w '%{redirect_url}' http://shop.example.com
	await on 1 skep doctor
}

check_snapshots_and_messages() {
	on 1 skep snapshot ls shop | grep shop
	grep '^Subject:' "$internet/mail"
	run $laptop 'skep status' | grep '^shop .* back in .*, tested '
}

# certificate prints the number of orders that the ACME server has had, and the checksum of the certificate in use.
certificate() {
	grep -c 'Added order' "$internet/pebble.log"
	visit --output /dev/null --write-out '%{certs}' | sed -n '/BEGIN CERT/,/END CERT/p' | grep . | cksum
}

# Each machine is the home when it loses its power, which is the worst case.
check_pull_a_plug() {
	first_certificate=$(certificate | paste -s -d ' ')
	echo "orders and certificate: $first_certificate"
	left="1 2 3"
	while [ -n "$left" ]; do
		lost=$(machine_of shop_db)
		case $left in *"$lost"*) ;; *) lost=${left%% *} && move_home "$lost" ;; esac
		left=$(echo "$left" | tr -d "$lost" | xargs)
		before=$(rows shop)
		await standby_is_newer_than "$(date +%s)"
		: >"$internet/mail"
		disturb "$lost" 90 halt "$lost" KILL
		prints "$first_certificate" certificate
		[ "$(swarm_docker exec shop_db.1 psql -U postgres -Atc "SELECT count(*) FROM visits WHERE at < to_timestamp($began)")" \
			-ge "$before" ] || fail "visits that the standby had are lost"
		await grep "switched to its standby.*node n$lost was lost" "$internet/mail"
		cat "$internet/mail"
		await has_new_standby
		await status_says "$(cat "$work/manager")" '^shop .*5/5'
		boot "$lost"
		remove_older_copies
	done
	prints "$first_certificate" certificate
}

# status_says reports whether a manager's status has a line, as the laptop sees it: status_says NUMBER PATTERN
status_says() {
	printed=$(run $laptop "skep status -H ssh://root@n$1.example.com shop") || true # it fails while the swarm has a fault
	echo "$printed"
	echo "$printed" | grep -q "$2"
}

standby() { on "$(cat "$work/manager")" skep volume ls | grep '^shop_data .*standby.*failover auto'; }
# has_new_standby does not ask for a failover: while a manager is down, a second loss would cost the majority.
has_new_standby() { on "$(cat "$work/manager")" skep volume ls | grep '^shop_data .*standby (' | grep -v " n${lost:-0} "; }
standby_is_newer_than() {
	age=$(standby | sed -n 's/.*standby (\([0-9]*\)s old.*/\1/p')
	[ -n "$age" ] && [ $(($(date +%s) - age - 2)) -gt "$1" ]
}
move_home() {
	run "$1" "skep volume move --replace --yes --stack shop n$1"
	await standby
}

# remove_older_copies runs the command that skep doctor prints for a former home. After a cut, that command is refused until
# the home has stopped its old tasks.
remove_older_copies() {
	await run 1 'command=$(skep doctor 2>&1 | grep -o "docker volume rm [a-z0-9/_ ]*"); $command'
	await on 1 skep doctor
}
