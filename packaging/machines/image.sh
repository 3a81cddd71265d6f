#!/bin/sh
# Installs QEMU, and makes the disk of the virtual machines from the Debian mirror that apt uses: Debian 13 with its
# kernel, systemd-networkd, udev, AppArmor, Docker Engine, and firewalld, which is disabled.
#
#   image.sh DIRECTORY
#
# The disk is kept until this script changes. Remove the directory to get Debian's updates.
set -eu
dir=$1
root=$dir/root

tools="mmdebstrap debian-archive-keyring qemu-system-x86 e2fsprogs dnsmasq-base iproute2 openssh-client curl tcpdump"
# shellcheck disable=SC2086 # a list of packages
if dpkg-query -W -f '${db:Status-Status}\n' $tools 2>&1 | grep -qvx installed; then
	apt-get update -qq
	apt-get -o DPkg::Lock::Timeout=600 install -y -qq --no-install-recommends $tools >/dev/null
fi
! cmp -s "$0" "$dir/made-by" || exit 0

# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | head -n 1)
: "${mirror:?apt knows no Debian mirror; run apt-get update}"
packages=linux-image-amd64,linux-sysctl-defaults,systemd-sysv,udev,dbus,kmod,systemd-resolved,apparmor,e2fsprogs,zstd
packages=$packages,docker.io,docker-cli,iptables,nftables,firewalld,openssh-server,busybox-static,iproute2,procps
rm -rf --one-file-system "$root" "$dir/made-by" "$dir/disk"
# A small initrd without udev boots faster.
mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
echo MODULES=list >"$root/etc/initramfs-tools/conf.d/vm"
printf '%s\n' virtio_pci virtio_blk ext4 >"$root/usr/share/initramfs-tools/modules.d/vm"
# With mounts of its own, an interrupted build leaves none behind.
unshare --mount mmdebstrap --variant=minbase --skip=check/empty --include="$packages" \
	--dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/initramfs-tools/*/udev' \
	trixie "$root" "deb $mirror trixie main"

[ -e "$dir/key" ] || ssh-keygen -q -t ed25519 -N '' -C vm -f "$dir/key"
install -D -m 600 "$dir/key.pub" "$root/root/.ssh/authorized_keys"
rm -f "$root/etc/hostname" "$root/var/lib/dbus/machine-id" "$root/etc/dpkg/dpkg.cfg.d/99mmdebstrap"
: >"$root/etc/machine-id"
: >"$root/etc/apt/sources.list"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
echo '/dev/vda / ext4 defaults 0 1' >"$root/etc/fstab"
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
printf '[Match]\nName=en*\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n' >"$root/etc/systemd/network/50-lan.network"
chroot "$root" systemctl --quiet enable systemd-networkd systemd-resolved
chroot "$root" systemctl --quiet disable firewalld nftables apt-daily.timer apt-daily-upgrade.timer

# The rest saves emulated processor time. The engine brings its own AppArmor profile.
chroot "$root" systemctl --quiet mask user@0.service e2scrub_reap.service ldconfig.service getty.target \
	modprobe@.service systemd-binfmt.service systemd-network-generator.service systemd-journal-catalog-update.service \
	systemd-sysusers.service dev-hugepages.mount sys-kernel-debug.mount sys-kernel-tracing.mount
find "$root/usr/lib/systemd/system-generators" -type f ! -name systemd-fstab-generator -delete
mkdir "$root/etc/systemd/system/systemd-udev-trigger.service.d"
printf '[Service]\nExecStart=\nExecStart=udevadm trigger --action=add -s virtio -s block -s net\n' \
	>"$root/etc/systemd/system/systemd-udev-trigger.service.d/vm.conf"
find "$root/etc/apparmor.d" -maxdepth 1 -type f ! -name runc -delete
echo 'UsePAM no' >"$root/etc/ssh/sshd_config.d/vm.conf"

install -D "$root/bin/busybox" "$root/busybox/bin/busybox"
chroot "$root/busybox" /bin/busybox --install -s /bin
tar -C "$root/busybox" -cf "$dir/busybox.tar" .
cp "$root"/boot/vmlinuz-* "$dir/vmlinuz"
cp "$root"/boot/initrd.img-* "$dir/initrd"
mke2fs -q -t ext4 -E lazy_itable_init=0 -d "$root" "$dir/disk" 4G
rm -rf --one-file-system "$root"
cp "$0" "$dir/made-by"
