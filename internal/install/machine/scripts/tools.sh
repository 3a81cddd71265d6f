# Installs packages of the distribution, and lets Docker Engine start at each boot. Values: format, packages, new_engine.
if [ "$new_engine" = true ] && [ ! -e /etc/docker/daemon.json ]; then
	mkdir -p /etc/docker
	echo '{"live-restore": true}' >/etc/docker/daemon.json.new
	mv /etc/docker/daemon.json.new /etc/docker/daemon.json
fi

if [ -n "$packages" ] && [ "$format" = deb ]; then
	# One broken source must not keep the others from being used. If a package is missing, the next command says so.
	retry apt-get update --quiet || true
	# Only newer distributions have the docker command in a package of its own.
	if ! apt-cache policy docker-cli | grep -q 'Candidate: [0-9]'; then
		packages=$(echo "$packages" | sed 's/docker-cli/docker.io/')
	fi
	# shellcheck disable=SC2086 # several packages
	apt_install --no-upgrade $packages
elif [ -n "$packages" ]; then
	# shellcheck disable=SC2086 # several packages
	dnf install --assumeyes $packages
fi

systemctl enable --now docker.socket docker.service
