# Reboots the home of a stack with failover: auto, on three managers whose network is a unit of systemd. Then stops skep
# on the next home.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh

run_failover() {
	start_behind_vpn
	deploy_shop
	reboot_home
	fence_home
}

# The unit has the name and the dependencies of WireGuard's, whose module this kernel may lack.
start_behind_vpn() {
	echo "== three managers behind a VPN"
	join='docker swarm init'
	for n in 1 2 3; do
		create $n n$n
		cat >"$work/$n/root/usr/lib/systemd/system/wg-quick@.service" <<-END
			[Unit]
			After=network-online.target nss-lookup.target
			Wants=network-online.target nss-lookup.target
			PartOf=wg-quick.target
			[Service]
			Type=oneshot
			RemainAfterExit=yes
			ExecStart=ip link set %i up
			ExecStart=ip route replace default via 192.0.2.254
			ExecStop=ip link set %i down
			[Install]
			WantedBy=multi-user.target
		END
		echo '[Unit]' >"$work/$n/root/usr/lib/systemd/system/wg-quick.target"
		boot $n
		run $n "systemctl --quiet enable --now wg-quick@eth0; dpkg -i /packages/skep_*.deb; skep socket on; $join" >/dev/null
		join=$(run 1 'docker swarm join-token manager | grep "docker swarm join"')
	done
}

# The home is n1, which is the leader too. No regular round comes between the writes and the reboot.
deploy_shop() {
	echo "== a stack with failover: auto"
	cp -r "$here/machines/app" "$work/app"
	install -D /bin/busybox "$work/app/bin/busybox"
	chroot "$work/app" /bin/busybox --install -s /bin
	tar -C "$work/app" -cf "$work/packages/app.tar" .
	cat >"$work/1/root/root/compose.yaml" <<-END
		x-skep: {standby: 10m, failover: auto}
		services:
		  db: {image: app, command: /serve, hostname: "{{.Node.Hostname}}", ports: ["80:80"], volumes: ["data:/www/data"]}
		volumes: {data: }
	END
	run 1 'docker import /packages/app.tar app
		for n in n2 n3; do docker node update --availability pause $n; done
		skep deploy shop
		for n in n2 n3; do docker node update --availability active $n; done'
	await is_protected
}

is_protected() { run 3 'skep volume ls | grep "failover auto" && skep doctor'; }
# in_shop runs a script in the task, through the published port of a machine: in_shop NUMBER SCRIPT
in_shop() { on "$1" curl --silent --fail --max-time 2 --data-binary "$2" "http://192.0.2.$1/cgi-bin/run" </dev/null; }

# write_rows prints each row that was acknowledged, and the node. A row is the time in milliseconds.
write_rows() {
	until [ -e "$work/enough" ]; do
		row=$(date +%s%3N)
		in_shop 3 "echo $row >>/www/data/rows && echo $row \$(hostname)" || true
		sleep 0.1
	done
}

reboot_home() {
	echo "== reboot of the home"
	rm -f "$work/enough"
	write_rows >"$work/acknowledged" &
	job=$!
	await grep n1 "$work/acknowledged"
	old_init=$(init_of 1)
	run 1 reboot || true # the shutdown may end the command
	await test ! -e "/proc/$old_init"
	await grep 'n[23]' "$work/acknowledged"
	touch "$work/enough"
	wait $job
	job=
	in_shop 3 'cat /www/data/rows' >"$work/rows"
	lost=$(grep -cvFf "$work/rows" "$work/acknowledged") || true
	gap=$(awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { print gap }' "$work/acknowledged")
	echo "$lost of $(wc -l <"$work/acknowledged") writes were lost; the interruption took $gap ms"
	[ "$lost" = 0 ] || fail "writes were lost"
	[ "$gap" -lt 15000 ] || fail "the interruption was too long"
	if [ -n "$cgroups" ]; then # otherwise systemd-nspawn boots the machine again
		halt 1 KILL 2>/dev/null
		boot 1
	fi
	await is_protected
	run 1 '! journalctl -b | grep -i "ordering cycle"'
}

has_left() { in_shop 1 hostname | grep -v "n$1"; }

fence_home() {
	home=$(in_shop 1 hostname | tr -d n)
	echo "== skep hangs on the next home, n$home"
	ping='export DOCKER_HOST=unix:///run/docker-engine.sock
		docker exec "$(docker ps --quiet)" sh -c "ping -c 1 -W 2 192.0.2.1 >/dev/null 2>&1 && echo open || echo fenced"'
	prints open run "$home" "$ping"
	run "$home" 'systemctl kill --signal STOP skep-daemon'
	await has_left "$home"
	prints fenced run "$home" "$ping"
}
