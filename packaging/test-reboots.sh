# Reboots three managers in turn, while a client uses the published port of the other two.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh and test-internet.sh

run_reboots() {
	start_managers
	create_services
	for n in 1 2 3; do reboot_under_load $n; done

	echo "== a restart of skep's units stops no task"
	before=$(run 1 'docker ps --quiet | sort')
	for n in 1 2 3; do
		run $n 'systemctl stop skep-shutdown; systemctl try-restart skep-daemon'
		await run $n 'systemctl is-active skep-shutdown'
		await is_whole
	done
	await prints "$(echo "$before" | paste -s -d ' ')" run 1 'docker ps --quiet | sort'
}

start_managers() {
	echo "== three managers"
	join='docker swarm init'
	for n in 1 2 3; do
		create $n n$n
		cat "$internet/ca.pem" >>"$work/$n/root/etc/ssl/certs/ca-certificates.crt"
		echo "nameserver $internet_address" >"$work/$n/root/etc/resolv.conf"
		boot $n
		run $n "dpkg -i /packages/skep_*.deb; skep socket on; $join" >/dev/null
		join=$(run 1 'docker swarm join-token manager | grep "docker swarm join"')
	done
}

# All replicas begin on n1, which is the leader too. The web server needs three seconds to start.
create_services() {
	echo "== a web server, PostgreSQL and a global service"
	run 1 'for n in n2 n3; do docker node update --availability pause $n; done
		echo secret | docker secret create password -
		docker service create --quiet --name db --mount src=rows,dst=/var/lib/postgresql/data --stop-grace-period 1m \
			--secret password --env POSTGRES_PASSWORD_FILE=/run/secrets/password postgres:17
		docker service create --quiet --name web --init --replicas 2 --publish 80:80 --label skep.after=db \
			busybox:musl sh -c "sleep 3; exec httpd -f -h /etc"
		for n in n2 n3; do docker node update --availability active $n; done
		docker service create --quiet --name shipper --init --mode global busybox:musl sleep 1d' >/dev/null
	await is_whole
	await sql 'create table notes as select 42 as answer'
}

sql() { on 1 docker exec db.1 psql -U postgres -Atc "$1" </dev/null; }
is_whole() {
	prints "db=1/1 shipper=3/3 web=2/2" run 1 "docker service ls --format '{{.Name}}={{.Replicas}}'" && run 1 'skep doctor'
}
has_ended() { [ ! -e "/proc/$1" ]; }

# ask_others sends requests to all machines but one, and prints a line for each: ask_others NUMBER
ask_others() {
	until [ -e "$work/enough" ]; do
		for other in 1 2 3; do
			[ $other = "$1" ] || local_curl --max-time 10 "http://192.0.2.$other/hostname" 2>&1 || echo "failed at $(date +%T)"
		done
		sleep 0.05
	done
}

reboot_under_load() {
	echo "== reboot of n$1, with $(run "$1" "docker node ps --filter desired-state=running --format '{{.Name}}'" | xargs)"
	rm -f "$work/enough"
	ask_others "$1" >"$work/requests" &
	job=$!
	old_init=$(init_of "$1") began=$(date +%s)
	run "$1" reboot || true # the shutdown may end the command
	await has_ended "$old_init"
	took=$(($(date +%s) - began))
	if [ -n "$cgroups" ]; then # otherwise systemd-nspawn boots the machine again
		halt "$1" KILL 2>/dev/null
		await run $(($1 % 3 + 1)) "docker node ls | grep 'n$1 .*Down'"
		boot "$1"
	fi
	await is_whole
	touch "$work/enough"
	wait $job
	job=
	! grep -B 1 '^failed' "$work/requests" || fail "requests have failed"
	[ -s "$work/requests" ] || fail "there was no request"
	[ $took -lt 120 ] || fail "the shutdown took $took s, so the managers have not drained the node"
	echo "the shutdown took $took s; all $(wc -l <"$work/requests") requests were answered"

	await prints 42 sql 'select answer from notes'
	prints "n1 n1" run 1 "docker service ps --format '{{.Node}}' db" || fail "the database has moved, or has restarted twice"
	run 1 'docker logs db.1 2>&1 | grep -q "database system was shut down at"' || fail "$(run 1 'docker logs db.1 2>&1')"
}
