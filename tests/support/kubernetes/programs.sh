#!/bin/sh
# Installs Kubernetes, etcd and CoreDNS from conda-forge, once, and prints their folder. Needs micromamba.
# Later releases of Kubernetes need cgroups v2 and containerd 2.
set -eu
prefix=$HOME/.cache/quorumquake/kubernetes-1.34
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock"
flock 9
if [ ! -e "$prefix/complete" ]; then
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge \
        kubernetes-server=1.34.3 kubernetes-client=1.34 etcd=3.4.16 coredns=1.8.4 >&2
    touch "$prefix/complete"
fi
echo "$prefix/bin"
