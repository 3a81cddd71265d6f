#!/bin/sh
set -e
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
# systemd may have given up on a program that crashes, or be about to. The new program gets its own chance.
if systemctl --quiet is-enabled skep-daemon.service; then
	state=$(systemctl is-active skep-daemon.service) || true
	systemctl reset-failed skep-daemon.service skep-daemon.socket || true
	if [ "$state" = failed ]; then
		exec systemctl restart skep-daemon.service
	fi
fi
# After an upgrade, skep runs the new program. Its sockets stay open and containers run on.
systemctl try-restart skep.service skep-daemon.service
