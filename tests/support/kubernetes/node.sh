#!/bin/sh
# Runs one Kubernetes node. node.py starts it in namespaces of its own, which end with it and have no way out.
# Usage: node.sh FOLDER, with the files that node.py has written.
set -eu
cd "$1"
folder=$PWD
hostname node
mount -t tmpfs none /run
hierarchies=$(awk '$3 ~ /^cgroup2?$/ { print $2, $3, $4 }' /proc/mounts)
umount --recursive --lazy /sys
mount -t sysfs none /sys
mount -t tmpfs none /sys/fs/cgroup
echo "$hierarchies" | while read -r place type options; do
    mkdir -p "$place"
    mount -t "$type" -o "$options" none "$place"
done
for place in /var/lib /var/log; do
    mkdir -p "own$place"
    mount --bind "own$place" "$place"
done
# The kubelet wants these values. It sees plain files, and protectKernelDefaults forbids it to write any other.
cover() {
    echo "$2" >"own/${1##*/}"
    mount --bind "own/${1##*/}" "$1"
}
cover /proc/sys/vm/overcommit_memory 1
cover /proc/sys/kernel/panic 10
cover /proc/sys/kernel/panic_on_oops 1
cover /etc/resolv.conf 'nameserver 127.0.0.1'
mount --make-rshared /

ip link set lo up
ip link add cni0 address 02:00:0a:4d:00:01 type bridge
ip address add 10.77.0.1/24 dev cni0
ip address add 10.78.0.1/32 dev lo # the only service with an address is the API, so there is no kube-proxy
ip link set cni0 up

start() {
    "$@" >"$1.log" 2>&1 &
}
start containerd --config containerd.toml
start etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$folder" --secure-port 443 \
    --token-auth-file tokens.csv --authorization-mode RBAC --allow-privileged --advertise-address 10.77.0.1 \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.78.0.0/24 \
    --kubelet-preferred-address-types InternalIP
for image in *.tar; do
    ctr --address /run/containerd/containerd.sock --connect-timeout 120s --namespace k8s.io images import "$image"
done
until kubectl --kubeconfig admin.json get --raw /readyz >/dev/null 2>&1; do sleep 1; done
start kube-scheduler --kubeconfig admin.json --leader-elect=false --secure-port 0
start kube-controller-manager --kubeconfig admin.json --leader-elect=false --secure-port 0 \
    --service-account-private-key-file accounts.key --root-ca-file apiserver.crt \
    --flex-volume-plugin-dir "$folder/plugins" --controller-start-interval 0s --kube-api-qps 200 --pvclaimbinder-sync-period 2s
start kubelet --kubeconfig admin.json --config kubelet.json --node-ip 10.77.0.1
start coredns -conf Corefile
touch ready
wait
