# Prints the facts of this machine, one on a line. It changes nothing. Values: none.
has() { command -v "$1" >/dev/null; }
is_active() { systemctl --quiet is-active "$1"; }

echo "hostname $(uname -n)"
if [ ! -d /run/systemd/system ]; then
	exit 0
fi
echo "systemd"

if has apt-get; then
	echo "format deb"
	echo "arch $(dpkg --print-architecture)"
	dpkg-query -W -f 'skep ${Version}\npackage ${db:Status-Status}\n' skep 2>/dev/null || true
elif has dnf; then
	echo "format rpm"
	echo "arch $(uname -m)"
	if rpm --quiet -q skep; then
		rpm -q --queryformat 'skep %{VERSION}\npackage installed\n' skep
	fi
fi

for program in dockerd docker restic nft ssh ip; do
	if has $program; then echo "program $program"; fi
done
for dir in /usr /var/lib /var/cache; do
	echo "free $dir $(df -Pk $dir | awk 'NR == 2 { print $4 }')"
done
if has ip; then
	ip -o address show up scope global | awk '!/ (temporary|deprecated|tentative) / { print "address", $2, $4 }'
fi

if [ "$(systemctl show --value --property LoadState docker.socket)" = loaded ]; then echo "docker-socket"; fi
if systemctl --quiet is-enabled docker.service 2>/dev/null && is_active docker.socket; then echo "docker-enabled"; fi
if [ -e /snap/bin/docker ] || docker --version 2>/dev/null | grep -qi podman; then echo "docker-foreign"; fi
engine=/run/docker.sock
if [ "$(readlink $engine)" = skep.sock ]; then
	echo "socket-on"
	engine=/run/docker-engine.sock
fi
if has docker && is_active docker.service; then
	timeout 30 docker -H unix://$engine info --format 'engine {{.ServerVersion}} {{.Swarm.LocalNodeState}}' 2>/dev/null || true
fi
if is_active skep.socket; then echo "manage"; fi
if is_active skep-daemon.socket || is_active skep-daemon.service; then echo "daemon"; fi
daemon_property() { TZ=UTC systemctl show --value --property "$1" skep-daemon.service; }
if started=$(date -d "$(daemon_property ExecMainStartTimestamp)" +%s 2>/dev/null); then
	echo "service $(daemon_property UnitFileState) $(daemon_property SubState) $(daemon_property NRestarts) $(($(date +%s) - started))"
fi
if [ -n "$(ls /var/lib/skep/certificates 2>/dev/null)" ]; then echo "identity"; fi
if [ -n "${SUDO_USER:-}" ] && ! id -nG -- "$SUDO_USER" | tr ' ' '\n' | grep -qx docker; then echo "needs-group"; fi

if has ufw && ufw status | grep -qx 'Status: active'; then echo "firewall ufw"; fi
if is_active firewalld; then echo "firewall firewalld"; fi
if systemctl --quiet is-enabled skep-firewall 2>/dev/null && nft list table inet skep-peers >/dev/null 2>&1; then
	echo "rules $(sha256sum </etc/skep/firewall.nft | cut -d ' ' -f 1)"
fi
