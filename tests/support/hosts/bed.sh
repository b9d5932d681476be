#!/bin/sh
# Boots hosts with systemd and sshd. bed.py runs it in namespaces of its own, which end with it.
# Usage: bed.sh ROOT FOLDER NETWORK CGROUP NUMBER...; the host hN has the files of FOLDER/hN and the address NETWORK.1N.
set -eu
root=$1 folder=$2 network=$3 cgroup=$4
shift 4
mount -t tmpfs none /run
ip link add bridge type bridge
ip link set bridge up
until ip link set outside master bridge up 2>/dev/null; do sleep 0.05; done
for number; do
    host=h$number
    mkdir "$folder/$host.work" "$folder/$host.root"
    mount -t overlay none -o "lowerdir=$root,upperdir=$folder/$host,workdir=$folder/$host.work" "$folder/$host.root"
    ip netns add "$host"
    ip link add "$host" type veth peer name eth0 netns "$host"
    ip link set "$host" master bridge up
    ip -n "$host" address add "$network.1$number/24" dev eth0
    ip -n "$host" link set eth0 up
    (
        for hierarchy in $(awk '$3 == "cgroup2" || $4 ~ /name=systemd/ { print $2 }' /proc/mounts); do
            mkdir -p "$hierarchy/$cgroup/$host"
            echo 0 >"$hierarchy/$cgroup/$host/cgroup.procs"
        done
        SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --boot --directory "$folder/$host.root" \
            --machine "$host" --register=no --keep-unit --network-namespace-path="/run/netns/$host" \
            --capability=CAP_NET_ADMIN --resolv-conf=off --timezone=off --link-journal=no --console=read-only
    ) &
done
wait
