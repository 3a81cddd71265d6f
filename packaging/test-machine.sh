#!/bin/sh
# Does with the packages beside it what an administrator does. Run by test.sh in a machine.
set -eu
cd "$(dirname "$0")"
. ./test-common.sh

runs_service() { [ "$(skep service ls --format '{{.Replicas}}')" = 2/2 ]; }

step "install, and make a swarm"
! command -v go >/dev/null || fail "Go is installed"
apt install ./skep_*.deb
/usr/bin/skep socket on
docker swarm init >/dev/null

step "load the container image, and run a service of it"
image=$(docker load -i skep-image-*.tar | sed 's/^Loaded image: //')
docker run --rm "$image" version
skep service create --quiet --detach --no-resolve-image --name hub --replicas 2 --publish 2378:2378 \
	"$image" hub --insecure --listen 0.0.0.0:2378 --data /tmp/hub.db
await runs_service
await bash -c '</dev/tcp/192.0.2.3/2378'

step "manual pages, completions, dashboard and alerts"
man --where skep skep-daemon >/dev/null
bash -c '. /usr/share/bash-completion/completions/skep && complete -p skep' >/dev/null
for file in /usr/share/zsh/site-functions/_skep /usr/share/fish/vendor_completions.d/skep.fish \
	/usr/share/skep/grafana/skep.json /usr/share/skep/prometheus/alerts.yaml; do
	[ -s $file ] || fail "$file is missing"
done

step "backups by the clock"
! systemctl is-enabled --quiet skep-backup.timer || fail "the timer is enabled by default"
/usr/bin/skep backup --create-key /etc/skep/backup.key
systemctl enable --now skep-backup.timer
[ -n "$(systemctl show -P NextElapseUSecRealtime skep-backup.timer)" ] || fail "the timer is not set"
mkdir /run/systemd/system/skep-backup.timer.d
printf '[Timer]\nOnActiveSec=1\nRandomizedDelaySec=0\nAccuracySec=1\n' >/run/systemd/system/skep-backup.timer.d/soon.conf
systemctl daemon-reload
systemctl restart skep-backup.timer
await sh -c 'ls /var/backups/skep/swarm-*.backup && [ "$(systemctl show -P ActiveState skep-backup)" = inactive ]'
[ "$(systemctl show -P Result skep-backup)" = success ] || fail "$(journalctl --no-pager -u skep-backup)"
! journalctl --no-pager -u skep-backup | grep SKEPKEY || fail "the key is in the journal"
/usr/bin/skep restore --state-dir /tmp/restored --advertise-addr 192.0.2.3 --key-file /etc/skep/backup.key \
	/var/backups/skep/swarm-*.backup

step "upgrade"
before=$(containers)
pid=$(systemctl show -P MainPID skep-daemon)
apt install ./next.deb
[ "$(systemctl show -P MainPID skep-daemon)" != "$pid" ] || fail "the old program still runs"
is_skep || fail "the upgrade has given the socket back"
await runs_service
[ "$(containers)" = "$before" ] || fail "containers were restarted: $before, then $(containers)"

step "remove, and install again"
apt remove skep
has_no_trace
! skep version >/dev/null 2>&1 || fail "skep still answers"
[ "$(containers)" = "$before" ] || fail "containers were restarted: $before, then $(containers)"
apt install ./next.deb
systemctl enable --now skep-daemon
await runs_service
[ "$(containers)" = "$before" ] || fail "containers were restarted: $before, then $(containers)"

step "one manager in front of engines"
skep swarm leave --force
systemctl disable --now skep-daemon.service skep-daemon.socket
echo unix:///run/docker.sock >/etc/skep/engines
systemctl enable --now skep
says "runs skep manage" /usr/bin/skep socket on
await skep run --rm "$image" version
systemctl is-active skep

step "purge"
apt purge skep
for path in /var/lib/skep /var/lib/private/skep /run/skep /run/skep.sock /etc/skep/daemon.json; do
	[ ! -e $path ] || fail "$path is still there"
done

step "the package for Fedora"
rpm --install --nodeps ./skep-*.rpm
/usr/bin/skep socket on
is_skep || fail "docker does not talk to skep"
rpm --erase skep
has_no_trace
! skep version >/dev/null 2>&1 || fail "skep still answers"
