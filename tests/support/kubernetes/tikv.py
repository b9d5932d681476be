"""The stand-in in StatefulSets, with the labels, names, ports and volumes of the pods of TiDB Operator v1 or v2."""

from tests.support.kubernetes.node import IMAGE

PORTS = {
    1: {"pd": {"server": 2380, "client": 2379}, "tikv": {"server": 20160}},
    2: {"pd": {"client": 2379, "peer": 2380}, "tikv": {"client": 20160, "status": 20180}},
}


def labels(operator, name, role):
    if operator == 2:
        return {"pingcap.com/managed-by": "tidb-operator", "pingcap.com/cluster": name, "pingcap.com/component": role}
    own = {"name": "tidb-cluster", "managed-by": "tidb-operator", "instance": name, "component": role}
    return {f"app.kubernetes.io/{key}": value for key, value in own.items()}


def namespace(name):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def tikv_cluster(binaries, space, name, *, operator=1, pds=3, tls=False, tikv=None, before="", persistent=True):
    """Return the objects. ``tikv`` has more fields of a store's container, and ``before`` commands before its start."""
    scheme, suffix = "https" if tls else "http", f"{space}.svc" if operator == 1 else space
    members = {f"{name}-pd-{n}": f"{name}-pd-{n}.{name}-pd-peer.{suffix}" for n in range(pds)}
    own = {role: f"$HOSTNAME.{name}-{role}-peer.{suffix}" for role in ("pd", "tikv")}
    pd = f"--name=$HOSTNAME --client-urls={scheme}://0.0.0.0:2379 --peer-urls={scheme}://0.0.0.0:2380"
    pd += f" --advertise-client-urls={scheme}://{own['pd']}:2379 --advertise-peer-urls={scheme}://{own['pd']}:2380"
    pd += " --initial-cluster=" + ",".join(f"{member}={scheme}://{host}:2380" for member, host in members.items())
    kv = f"--addr=0.0.0.0:20160 --advertise-addr={own['tikv']}:20160 --raft-tick=300ms"
    kv += " --pd-endpoints=" + ",".join(f"{host}:2379" for host in members.values())
    objects = []
    for role, flags, count, first in (("pd", pd, pds, ""), ("tikv", kv, 3, before)):
        known = " && ".join(f"getent hosts {host}" for host in (own[role], *members.values()))
        config = f" --config=/var/lib/{role}-tls/{role}.toml" if tls else ""
        server = f"{binaries}/{role}-server {flags} --data-dir=/var/lib/{role}/data{config}"
        container = {"command": ["sh", "-c", f"until {known}; do sleep 1; done; {first}\nexec {server}"]}
        container |= (tikv or {}) if role == "tikv" else {}
        objects += _group(space, name, role, count, container, operator=operator, tls=tls, persistent=persistent)
    return objects


def bystanders(space, name):
    """Return a pod with the labels of a store, in which nothing but sleep runs."""
    return _group(space, name, "tikv", 1, {"command": ["sleep", "infinity"]})


def _group(space, name, role, count, container, *, operator=1, tls=False, persistent=True):
    group, own = f"{name}-{role}", labels(operator, name, role)
    mounts, volumes = [{"name": role, "mountPath": f"/var/lib/{role}"}], []
    if tls:
        mounts.append({"name": "tls", "mountPath": f"/var/lib/{role}-tls"})
        volumes.append({"name": "tls", "secret": {"secretName": f"{group}-cluster-secret"}})
    if not persistent:
        volumes.append({"name": role, "emptyDir": {}})
    ports = [{"name": port, "containerPort": number} for port, number in PORTS[operator][role].items()]
    container = {"name": role, "image": IMAGE, "ports": ports, "volumeMounts": mounts, **container}
    container["env"] = [{"name": "GOMAXPROCS", "value": "1"}]
    container = {"resources": {"requests": {"cpu": "150m"}}} | container  # else the Job would starve it
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    stateful_set = {
        "serviceName": f"{group}-peer",
        "replicas": count,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": own},
        "template": {"metadata": {"labels": own}, "spec": {"containers": [container], "volumes": volumes}},
        "volumeClaimTemplates": [{"metadata": {"name": role}, "spec": claim}] if persistent else [],
    }
    service = {"clusterIP": "None", "selector": own, "publishNotReadyAddresses": True, "ports": [{"port": 1}]}
    return [
        *(_volume(space, f"{role}-{group}-{number}") for number in range(count * persistent)),
        _object("v1", "Service", space, f"{group}-peer", service),
        _object("apps/v1", "StatefulSet", space, group, stateful_set),
    ]


def _volume(space, claim):
    volume = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "claimRef": {"namespace": space, "name": claim},
        "hostPath": {"path": f"/var/lib/volumes/{space}/{claim}", "type": "DirectoryOrCreate"},
    }
    return _object("v1", "PersistentVolume", None, f"{space}-{claim}", volume)


def _object(version, kind, space, name, spec):
    return {"apiVersion": version, "kind": kind, "metadata": {"namespace": space, "name": name}, "spec": spec}
