#!/bin/sh
# Unpacks Debian's kernel and makes an initial file system for it, once, and prints their folder. It installs nothing.
# Needs Debian's lists of packages, busybox-static, kmod and cpio.
set -eu
PATH=$PATH:/usr/sbin:/sbin
kernel=$HOME/.cache/quorumquake/kernel-$(sha256sum <"$0" | cut -c 1-8)
mkdir -p "${kernel%/*}"
exec 9>"$kernel.lock"
flock 9
if [ ! -d "$kernel" ]; then
    rm -rf "$kernel.new"
    mkdir -p "$kernel.new/first/bin" "$kernel.new/first/machine"
    cd "$kernel.new"
    apt-get -qq -o APT::Sandbox::User="$(id -un)" download \
        "$(apt-cache depends linux-image-amd64 | awk '/Depends/ {print $2; exit}')" >&2
    dpkg-deb --extract linux-image*.deb .
    rm linux-image*.deb
    mv boot/vmlinuz-* vmlinuz
    version=$(ls lib/modules)
    depmod --basedir . "$version"

    # The first process mounts this machine's files read-only, and hands over to start.sh.
    cp "$(command -v busybox)" first/bin
    modprobe --dirname . --set-version "$version" --all --show-depends virtio_pci 9pnet_virtio 9p |
        awk '/^insmod/ && !seen[$2]++ {print $2}' | while read -r module; do
        cp "$module" first/
        echo "busybox insmod /${module##*/}"
    done >first/modules
    cat >first/init <<'END'
#!/bin/busybox sh
export PATH=/bin:/sbin:/usr/bin:/usr/sbin
. /modules
busybox mount -t 9p -o trans=virtio,version=9p2000.L,ro,cache=loose,msize=512000 machine /machine
exec busybox switch_root /machine /bin/sh "$start"
END
    chmod +x first/init
    (cd first && find . | cpio --create --format newc --quiet) >initrd
    mv "$kernel.new" "$kernel"
fi
echo "$kernel"
