# The steps that test-tutorial.sh runs on the tutorial's site for other pages: install.md, machines.md, address.md,
# routers.md, disasters.md and monitoring.md.
# shellcheck shell=sh disable=SC2154 # the variables of test.sh, test-internet.sh and test-tutorial.sh

# set_up_addresses gives the site both addresses. Its name leads to that of keepalived.
set_up_addresses() {
	run_blocks operating/address.md on_a_lan >/dev/null
	run_blocks operating/address.md in_a_cloud
	ip -n "$name" address add "$balancer_address/32" dev lan
	serve balancer haproxy -db -f "$home/haproxy.cfg"
}

has_address() { ip -n "$name-$1" address show dev eth0 2>/dev/null | grep -qw "$floating_address"; }
has_no_clients() { ! has_address "$1" && grep "site/n$1 is" "$internet/balancer.log" | tail -n 1 | grep -q DOWN; }
# give_address moves the floating address to a machine, by stopping keepalived on the others for a moment.
give_address() {
	others=$(echo 1 2 3 | tr -d "$1")
	for n in $others; do run "$n" 'systemctl stop keepalived'; done
	await has_address "$1"
	for n in $others; do run "$n" 'systemctl start keepalived'; done
	for n in $others; do await run "$n" 'journalctl -u keepalived -n 5 | grep "Entering BACKUP"'; done
}

# start_visitor sends requests to an address as long as $work/visiting exists. It writes the time of each answer, and the
# answer, to $work/visits.ADDRESS: start_visitor ADDRESS CONNECT-TIMEOUT
start_visitor() {
	touch "$work/visiting"
	while [ -e "$work/visiting" ]; do
		answer=$(visit --connect-timeout "$2" --resolve "shop.example.com:443:$1" 2>&1) || answer="failed: $(echo "$answer" | head -n 1)"
		echo "$(date +%s) $answer"
		sleep 0.3
	done >"$work/visits.$1" &
	visitors="${visitors:-} $!"
}
stop_visitors() {
	rm "$work/visiting"
	# shellcheck disable=SC2086 # several processes
	wait $visitors
	visitors=
}
# is_steady reports whether the last five requests to an address are newer than a time, and have succeeded.
is_steady() { [ "$(tail -n 5 "$work/visits.$1" | awk -v since="$2" '$1 > since && $2 != "failed:"' | wc -l)" = 5 ]; }

# disturb runs a command against the machine with the floating address. That machine must lose the clients of both addresses,
# and all failures must end in time: disturb NUMBER SECONDS COMMAND
disturb() {
	victim=$1 limit=$2
	shift 2
	echo $((victim % 3 + 1)) >"$work/manager"
	give_address "$victim"
	for address in $floating_address $balancer_address; do start_visitor "$address" 2; done
	for address in $floating_address $balancer_address; do await is_steady "$address" 0; done
	echo "== $*, with the data on n$(machine_of shop_db) ($(date +%T))"
	began=$(date +%s)
	"$@"
	await has_no_clients "$victim"
	await data_has_left "$victim"
	now=$(date +%s)
	for address in $floating_address $balancer_address; do await is_steady "$address" "$now"; done
	stop_visitors
	for address in $floating_address $balancer_address; do
		took=$(awk -v began="$began" 'failed { end = $1 - began } { failed = $2 == "failed:" } END { print end + 0 }' \
			"$work/visits.$address")
		echo "$address: $(grep -c failed: "$work/visits.$address") requests have failed, and none after $took s"
		[ "$took" -le "$limit" ] || fail "that is more than $limit s"
	done
	has_no_clients "$victim" || fail "n$victim has clients again"
}
data_has_left() { machine_of shop_db | grep -v "$1"; }

# cut_off drops the packets between a machine and the other two. Clients still reach it, which is the harder case.
cut_off() {
	on "$1" nft -f - <<-END
		table ip cut {
		  chain arriving { type filter hook prerouting priority raw; iifname eth0 ip saddr 192.0.2.1-192.0.2.3 drop; }
		  chain leaving { type filter hook postrouting priority raw; oifname eth0 ip daddr { 192.0.2.1-192.0.2.3, 224.0.0.18 } drop; }
		}
	END
}
reconnect() { on "$1" nft delete table ip cut; }

has_recovered() {
	prints "n1=Ready n2=Ready n3=Ready" managers && on 1 skep doctor && standby
}

# containers prints the running containers of the machines' engines, each with the time of its start.
containers() {
	for n; do
		run "$n" 'export DOCKER_HOST=unix:///run/docker-engine.sock
			docker ps --quiet | sort | xargs -r docker inspect --format "{{.Name}}={{.State.StartedAt}}"'
	done | paste -s -d ' '
}
roles() { swarm_docker node ls --format '{{.Hostname}}={{.Status}}/{{.ManagerStatus}}' | sed 's/Leader\|Reachable/manager/'; }

add_machine() {
	echo 1 >"$work/manager"
	start_bare 4
	before=$(containers 1 2 3)
	is_refused 'is not among these machines' root@n4.example.com
	is_refused 'also has the machine n3' root@n1.example.com root@n2.example.com root@n4.example.com
	run $laptop 'skep install root@n1.example.com root@n2.example.com root@n3.example.com root@n4.example.com'
	prints "n1=Ready/manager n2=Ready/manager n3=Ready/manager n4=Ready/" roles
	prints "$before" containers 1 2 3
	await visit --resolve shop.example.com:443:192.0.2.4
}

# remove_machine removes the home of the site's data.
remove_machine() {
	run 1 'skep volume move --replace --yes --stack shop n4'
	await standby
	run 4 'docker swarm leave 2>&1 | grep "skep drain"'
	await visit
	before=$(rows shop)
	run $laptop 'skep drain n4'
	run 4 'docker swarm leave'
	await run $laptop 'docker --context skep node rm n4'
	run $laptop 'skep install root@n1.example.com root@n2.example.com root@n3.example.com'
	! on 4 timeout 3 bash -c '</dev/tcp/192.0.2.1/2377' || fail "n4 still reaches n1"
	run 4 'apt-get purge -y -qq skep >/dev/null; test -z "$(nft list tables | grep skep; find /etc/systemd -name "skep-firewall*")"'
	halt 4 KILL
	await has_recovered
	prints "$before" rows shop
}

cut_machines() {
	lost=$(($(machine_of shop_db) % 3 + 1))
	disturb $lost 30 cut_off $lost
	reconnect $lost
	await has_recovered
	lost=$(machine_of shop_db)
	disturb "$lost" 90 cut_off "$lost"
	reconnect "$lost"
	remove_older_copies
	await has_recovered
}

shut_machines_down() {
	for offset in 1 0; do
		lost=$((($(machine_of shop_db) + offset - 1) % 3 + 1))
		disturb $lost 45 halt $lost RTMIN+4
		boot $lost
		await has_recovered
	done
}

use_laptop() {
	run $laptop 'skep doctor; docker --context skep node ls; test -z "$(grep -s currentContext .docker/config.json)"'
	update Hello Welcome

	run $laptop 'skep ui >background.log 2>&1 & echo $! >background.pid'
	await ui_shows shop_web
	run $laptop 'xargs kill <background.pid'

	echo "== a task with skep.socket=cluster sees the containers of other nodes"
	set -- service create --quiet --detach --init --constraint node.hostname==n1 \
		--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock
	swarm_docker "$@" --name one-node busybox:musl sleep 1000
	swarm_docker "$@" --name all-nodes --container-label skep.socket=cluster busybox:musl sleep 1000
	await prints "$(swarm_docker service ps --filter desired-state=running --filter node=n1 --quiet shop_web | wc -l)" \
		web_tasks one-node
	await prints 3 web_tasks all-nodes
	swarm_docker service rm one-node all-nodes
}

# update deploys a version with another greeting, and no request may fail: update OLD NEW
update() {
	echo "== an update from $1 to $2"
	before=$(rows shop) visits=$work/visits.$floating_address
	start_visitor "$floating_address" 10
	run $laptop "cd examples/shop; sed -i s/$1/$2/ web/index.cgi; skep deploy --yes --rollback"
	image=$(swarm_docker service ls --filter name=shop_web --format '{{.Image}}')
	await prints "$image $image $image" swarm_docker ps --filter name=shop_web --format '{{.Image}}'
	sleep 20 # a router might still use the address of the last old task
	stop_visitors
	! grep -vE "^[0-9]+ ($1|$2), visitor [0-9]+$" "$visits" || fail "requests have failed"
	head -n 1 "$visits" | grep "$1"
	tail -n 1 "$visits" | grep "$2"
	prints $((before + $(wc -l <"$visits"))) rows shop
}

# services_page opens the link of skep ui, and prints a page below the path of the cookie that it gets.
services_page() {
	link=$(grep -o 'http://.*' "$home/background.log" | tail -n 1)
	run $laptop "curl -fsS -c cookies -o /dev/null '$link'" || return 1
	path=$(tail -n 1 "$home/cookies" | cut -f 3)
	run $laptop "curl -fsS -b cookies '${link%/*}${path%/}/services'"
}
ui_shows() { services_page | grep -q "$1"; }

# web_tasks counts the containers of shop_web that are listed at the socket of a task on n1.
web_tasks() {
	run 1 "export DOCKER_HOST=unix:///run/docker-engine.sock
		pid=\$(docker inspect --format '{{.State.Pid}}' \$(docker ps --quiet --filter name=$1))
		docker -H unix:///proc/\$pid/root/docker.sock ps --quiet --filter name=shop_web | wc -l"
}

use_traefik() {
	publish traefik
	run_blocks applications/routers.md traefik
	check_traefik
}
check_traefik() {
	await visit
	await visit --resolve "shop.example.com:443:$balancer_address"
	prints https://shop.example.com/ on $laptop curl -sS -o /dev/null -w '%{redirect_url}' http://shop.example.com
	update Welcome Hello
}

# restore_swarm lets all managers lose their state, and restores a backup of the package's timer.
restore_swarm() {
	before=$(rows shop)
	run 1 'skep backup --create-key /etc/skep/backup.key
		systemctl enable --now skep-backup.timer
		systemctl start skep-backup'
	[ -n "$(on 1 systemctl show -P NextElapseUSecRealtime skep-backup.timer)" ] || fail "n1 has no timer"
	for n in 1 2 3; do run $n 'systemctl stop skep-daemon.socket skep-daemon; mv /var/lib/skep /var/lib/skep.lost'; done
	run 1 'skep restore --advertise-addr 192.0.2.1 --key-file /etc/skep/backup.key /var/backups/skep/*.backup'
	for n in 1 2 3; do on $n skep socket on; done
	join=$(run 1 'docker swarm join-token manager | grep "docker swarm join"')
	for n in 2 3; do run $n "$join"; done
	await visit
	[ "$(rows shop)" -gt "$before" ] || fail "the database has $(rows shop) rows, and had $before"
	run 1 'docker node rm $(docker node ls | awk "/ Down / { print \$1 }")'
	prints "Ready Ready Ready" swarm_docker node ls --format '{{.Status}}'
	await prints "shop_db=1/1 shop_web=3/3" replicas shop
	await has_recovered
}

# count prints how often a text is in an answer of a machine's loopback address: count NUMBER PORT/PATH TEXT
count() { on "$1" curl --silent --show-error --fail "http://127.0.0.1:$2" | grep -o "$3" | wc -l; }
use_prometheus() {
	publish prometheus alertmanager
	run_blocks operating/monitoring.md serve_the_metrics
	run_blocks operating/monitoring.md alerts_and_dashboard
	await prints "monitoring_alertmanager=3/3 monitoring_prometheus=3/3" replicas monitoring
	rules=$(grep -c -- '- alert:' "$here/prometheus/alerts.yaml")
	for n in 1 2 3; do
		await prints 3 count $n 9090/api/v1/targets '"health":"up"'
		await prints "$rules" count $n 9090/api/v1/rules '"health":"ok"'
		await prints 0 count $n 9090/api/v1/alerts '"alertname"'
	done
	! on 1 curl --silent http://127.0.0.1:9323/metrics || fail "the metrics are served on other addresses too"
	[ ! -s "$internet/pages" ] || fail "a healthy swarm has alerts: $(cat "$internet/pages")"
	halt 3 KILL
	began=$(date +%s)
	await grep -q '"alertname":"SkepNodeDown","hostname":"n3"' "$internet/pages"
	echo "the alert arrives after $(($(date +%s) - began)) s"
}
