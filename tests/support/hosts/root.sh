#!/bin/sh
# Builds the files of a small Debian with systemd and sshd, once, and prints their folder. Needs root and mmdebstrap.
set -eu
packages=systemd,systemd-sysv,dbus,openssh-server,iptables,iproute2,sudo
root=$HOME/.cache/quorumquake/debian-$(sha256sum <"$0" | cut -c 1-8)
mkdir -p "${root%/*}"
exec 9>"$root.lock"
flock 9
if [ ! -d "$root" ]; then
    rm -rf --one-file-system "$root.new"
    # In namespaces of its own, so that no mount stays if it is killed.
    unshare --mount --pid --fork --kill-child --mount-proc mmdebstrap --quiet --variant=essential \
        --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
        --include=$packages bookworm "$root.new" >&2
    chroot "$root.new" useradd --create-home --password '*' tidb
    echo 'tidb ALL=(ALL) NOPASSWD: ALL' >"$root.new/etc/sudoers.d/tidb"
    rm -f "$root.new/etc/hostname" "$root.new/etc/resolv.conf"
    # The first four would change the machine's kernel or disks.
    for unit in systemd-sysctl.service systemd-binfmt.service systemd-pstore.service fstrim.timer \
        console-getty.service systemd-logind.service dpkg-db-backup.timer; do
        ln -sf /dev/null "$root.new/etc/systemd/system/$unit"
    done
    mv "$root.new" "$root"
fi
echo "$root"
