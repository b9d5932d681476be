"""One real Kubernetes node in namespaces of its own. Its network is closed: commands enter it by nsenter.

No registry is needed. The image has almost no files, and containerd mounts this machine's /usr, its Python and this
checkout into every container, read-only.
"""

import contextlib
import hashlib
import io
import json
import os
import platform
import re
import secrets
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

from quorumquake.cluster.tikv.clients.client_go.build import build_program
from tests.support.hosts.bed import wait_for
from tests.support.needs import missing, need_go, need_program, need_root

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
IMAGE = "localhost/quorumquake:test"
USER = "alice"  # has only the rights that a test gives her
PATH = "/usr/sbin:/usr/bin"
CNI = Path("/usr/lib/cni")

CONTAINERD = """
version = 2
root = "/var/lib/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"] # it would write to /opt
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
sandbox_image = "localhost/pause:1"
cni = {{ bin_dir = "{cni}", conf_dir = "{folder}/cni" }}
containerd.runtimes.runc = {{ runtime_type = "io.containerd.runc.v2", base_runtime_spec = "{folder}/base.json" }}
"""
COREFILE = ".:53 {{\n bind 10.77.0.1\n kubernetes cluster.local {{\n  kubeconfig {folder}/admin.json node\n }}\n}}\n"
BRIDGE = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "type": "bridge",
    "bridge": "cni0",
    "isGateway": True,
    "hairpinMode": True,
    "ipam": {"type": "host-local", "subnet": "10.77.0.0/24", "routes": [{"dst": "10.78.0.0/24"}]},
}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "protectKernelDefaults": True,
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "volumePluginDir": "/var/lib/plugins",
    "cgroupDriver": "cgroupfs",
    "failCgroupV1": False,
    "failSwapOn": False,
    "oomScoreAdj": 0,
    "maxOpenFiles": 20000,
    "evictionHard": {"memory.available": "10Mi"},
    "imageGCHighThresholdPercent": 100,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": ["10.77.0.1"],
    "clusterDomain": "cluster.local",
}


def _call(*command, **options):
    done = subprocess.run(command, check=False, capture_output=True, text=True, **options)
    assert not done.returncode, (command, done.stderr)
    return done.stdout


class Node:
    """``shared`` are further folders that all containers see."""

    def __init__(self, folder, *shared):
        self.folder, self._shared = folder, shared
        self._cgroups = []

    def __enter__(self):
        need_root()
        need_go()
        for program, package in (("containerd", ""), ("runc", ""), ("openssl", ""), ("iptables", "")):
            need_program(program, package)
        if not (CNI / "bridge").exists():
            missing("the plugins of CNI: install them (Debian: apt install containernetworking-plugins)")
        if not Path("/sys/fs/cgroup/memory").is_dir():
            missing("cgroups v1, for the Kubernetes node of the tests")
        if not shutil.which("micromamba"):
            missing("micromamba, which installs Kubernetes: put it on the PATH")
        self._programs = _call(HERE / "programs.sh").strip()
        self._write_files()
        with contextlib.ExitStack() as stack, (self.folder / "node.log").open("wb") as log:
            stack.callback(self._remove_files)
            self._make_cgroups()
            enter = "".join(f"echo 0 >{cgroup}/cgroup.procs; " for cgroup in self._cgroups)
            unshare = ["unshare", "-nmpuiC", "--fork", "--kill-child", "--mount-proc", HERE / "node.sh", self.folder]
            command = ["setpriv", "--pdeathsig", "KILL", "sh", "-ec", f'{enter}exec "$@"', "sh", *unshare]
            environment = {"PATH": f"{self._programs}:{PATH}", "HOME": str(self.folder)}
            self._process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            stack.callback(self._process.wait)
            stack.callback(self._process.kill)
            wait_for(self._is_ready, 300)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _is_ready(self):
        assert self._process.poll() is None, (self.folder / "node.log").read_text()
        return (self.folder / "ready").exists()

    def _make_cgroups(self):
        """Children of our own, which become the roots of the node's."""
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, own = line.split(":", 2)
            parent = Path("/sys/fs/cgroup", controllers.removeprefix("name=") or "unified", own.lstrip("/"))
            if parent.is_dir():
                (child := parent / f"qq-kubernetes-{os.getpid()}").mkdir()
                self._cgroups.append(child)
                if "cpu" in controllers.split(","):  # else all its processes together count as one
                    (child / "cpu.shares").write_text("6144")
                for name in ("cpuset.cpus", "cpuset.mems") if controllers == "cpuset" else ():
                    (child / name).write_text((parent / name).read_text())

    def _remove_files(self):
        for cgroup in self._cgroups:
            remove = ["find", cgroup, "-depth", "-type", "d", "-delete"]
            wait_for(lambda remove=remove: not subprocess.run(remove, capture_output=True, check=False).returncode)
        shutil.rmtree(self.folder / "own", ignore_errors=True)

    def _write_files(self):
        folder, tokens = self.folder, {"admin": secrets.token_hex(), USER: secrets.token_hex()}
        (folder / "cni").mkdir(parents=True)
        (folder / "containerd.toml").write_text(CONTAINERD.format(folder=folder, cni=CNI))
        (folder / "Corefile").write_text(COREFILE.format(folder=folder))
        (folder / "tokens.csv").write_text(f"{tokens['admin']},admin,1,system:masters\n{tokens[USER]},{USER},2\n")
        _call("openssl", "genrsa", "-out", folder / "accounts.key", "2048")
        cache = build_program().parents[1]
        base = json.loads(_call("ctr", "oci", "spec"))
        del base["process"]["rlimits"]
        # The Job is not root, and the folder of a checkout may be private. So its parts are mounted one by one.
        parts = [
            ROOT / "quorumquake",
            *(link.resolve() for link in (ROOT / "quorumquake").iterdir() if link.is_symlink()),
        ]
        python = (sys.base_prefix, Path(sys.base_prefix).resolve(), sys.prefix)
        shared = {"/usr", "/etc/alternatives", *map(str, (*python, *parts, cache, *self._shared))}
        base["mounts"] = [each for each in base["mounts"] if each["destination"] != "/run"] + [
            {"destination": path, "type": "bind", "source": path, "options": ["bind", "ro"]} for path in sorted(shared)
        ]
        files = {"cni/pods.conf": BRIDGE, "kubelet.json": KUBELET, "base.json": base}
        files |= {f"{user}.json": self._kubeconfig(token) for user, token in tokens.items()}
        for name, content in files.items():
            (folder / name).write_text(json.dumps(content))
        variables = [f"PATH={Path(sys.executable).parent}:{PATH}", f"XDG_CACHE_HOME={cache.parent}"]
        _write_image(folder / "image.tar", IMAGE, {"Env": [*variables, f"PYTHONPATH={ROOT}"]}, [])
        sleep = ["/usr/bin/sleep", *re.findall(r"/\S+", _call("ldd", "/usr/bin/sleep"))]
        _write_image(folder / "pause.tar", "localhost/pause:1", {"Entrypoint": [sleep[0], "infinity"]}, sleep)

    def _kubeconfig(self, token):
        server = {"server": "https://10.77.0.1", "certificate-authority": str(self.folder / "apiserver.crt")}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "node", "cluster": server}],
            "users": [{"name": "user", "user": {"token": token}}],
            "contexts": [{"name": "node", "context": {"cluster": "node", "user": "user"}}],
            "current-context": "node",
        }

    def as_user(self, user):
        """Return the words before a command that shall use this node, and no other."""
        assert self._process.poll() is None
        kubeconfig = f"KUBECONFIG={self.folder / user}.json"
        return ["nsenter", f"--net=/proc/{self._process.pid}/ns/net", "env", "--default-signal=INT", kubeconfig]

    def kubectl(self, *words, **options):
        cache = f"--cache-dir={self.folder / 'cache'}"
        return _call(*self.as_user("admin"), f"{self._programs}/kubectl", cache, *words, **options)

    def create(self, *objects):
        self.kubectl("create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def pods(self, namespace):
        found = json.loads(self.kubectl("get", "--raw", f"/api/v1/namespaces/{namespace}/pods"))["items"]
        return {pod["metadata"]["name"]: pod for pod in found}

    def in_network_of(self, pid, *command):
        return _call("nsenter", f"--net=/proc/{pid}/ns/net", *command)

    def cgroup_of(self, pod):
        """Return the cgroup for the memory of the first container of a pod."""
        container = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        return next(found for own in self._cgroups if "memory" in own.parts for found in own.glob(f"**/{container}"))

    def processes(self, pod):
        """Return the ids that this machine has for the processes in that container."""
        return sorted(map(int, (self.cgroup_of(pod) / "cgroup.procs").read_text().split()))


def _write_image(path, name, config, files):
    """Write an image with these files of this machine; without any, with the links into /usr."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as tar:
        for file in files:
            tar.add(file)
        for link in () if files else ("bin", "sbin", "lib", "lib64"):
            entry = tarfile.TarInfo(link)
            entry.type, entry.linkname = tarfile.SYMTYPE, f"usr/{link}"
            tar.addfile(entry)
    layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}"]}
    machine = "amd64" if platform.machine() == "x86_64" else "arm64"
    parts = {
        "layer.tar": layer.getvalue(),
        "config.json": json.dumps({
            "architecture": machine,
            "os": "linux",
            "config": config,
            "rootfs": layers,
        }).encode(),
        "manifest.json": json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]).encode(),
    }
    with tarfile.open(path, "w") as tar:
        for part, content in parts.items():
            entry = tarfile.TarInfo(part)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
