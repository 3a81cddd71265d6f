#!/bin/sh
set -e
# dpkg says "remove", rpm says how many versions are left.
case "$1" in remove | 0) ;; *) exit 0 ;; esac
[ -d /run/systemd/system ] || exit 0
systemctl disable --now skep.service skep.socket skep-daemon.service skep-daemon.socket
systemctl disable --now skep-backup.timer
systemctl stop skep-backup.service
