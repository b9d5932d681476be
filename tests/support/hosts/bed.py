"""Three hosts with systemd and sshd, in namespaces. The user tidb logs in with the key in ``home``."""

import contextlib
import os
import shutil
import subprocess
import time
from pathlib import Path

from tests.support.docker.shell import LANE
from tests.support.needs import need_program, need_root

HERE = Path(__file__).parent
NETWORK = f"198.19.{LANE}"
NUMBERS = (1, 2, 3)
LINK = CGROUP = f"qq-hosts-{LANE}"


def address(number):
    return f"{NETWORK}.1{number}"


def wait_for(condition, limit_s=120):
    deadline = time.monotonic() + limit_s
    while not (found := condition()):
        assert time.monotonic() < deadline, f"not within {limit_s} s"
        time.sleep(0.3)
    return found


def _call(*command, **options):
    return subprocess.run(command, check=True, capture_output=True, text=True, **options).stdout


def _cgroups():
    """Ours in each hierarchy. A search would meet those of other tests, which come and go."""
    places = (Path("/sys/fs/cgroup", hierarchy, CGROUP) for hierarchy in ("", "unified", "systemd"))
    return [place for place in places if place.exists()]


class Bed:
    def __init__(self, folder):
        self.folder, self.home = folder, folder / "home"

    def __enter__(self):
        need_root()
        for program, package in (
            ("mmdebstrap", ""),
            ("systemd-nspawn", "systemd-container"),
            ("ssh", "openssh-client"),
        ):
            need_program(program, package)
        root = _call(HERE / "root.sh").strip()
        self._make_keys(Path(root))
        namespaces = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        script = [HERE / "bed.sh", root, self.folder, NETWORK, CGROUP, *map(str, NUMBERS)]
        with (self.folder / "bed.log").open("wb") as log, contextlib.ExitStack() as stack:
            command = ["setpriv", "--pdeathsig", "KILL", *namespaces, *script]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            stack.push(self)
            wait_for(lambda: not Path(f"/proc/{self._process.pid}/ns/net").samefile("/proc/self/ns/net"))
            wait_for(lambda: not Path("/sys/class/net", LINK).exists())  # that of the last bed goes with its namespace
            _call("ip", "link", "add", LINK, "type", "veth", "peer", "name", "outside", "netns", str(self._process.pid))
            _call("ip", "address", "add", f"{NETWORK}.1/24", "dev", LINK)
            self.connect()
            for number in NUMBERS:
                wait_for(lambda number=number: self._is_up(number))
            stack.pop_all()
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()
        for cgroup in _cgroups():
            remove = ["find", cgroup, "-depth", "-type", "d", "-delete"]
            wait_for(lambda remove=remove: not subprocess.run(remove, capture_output=True, check=False).returncode)
        shutil.rmtree(self.folder, ignore_errors=True)

    def _make_keys(self, root):
        ssh = self.home / ".ssh"
        ssh.mkdir(parents=True)
        _call("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", ssh / "id_ed25519")
        host_key = (root / "etc/ssh/ssh_host_ed25519_key.pub").read_text()
        (ssh / "known_hosts").write_text("".join(f"{address(number)} {host_key}" for number in NUMBERS))
        for number in NUMBERS:
            files = self.folder / f"h{number}"
            (files / "etc/ssh/sshd_config.d").mkdir(parents=True)
            (files / "etc/ssh/sshd_config.d/keys.conf").write_text("AuthorizedKeysFile /etc/ssh/keys\n")
            (files / "etc/ssh/keys").write_text((ssh / "id_ed25519.pub").read_text())
            (files / "etc/hosts").write_text(f"127.0.0.1 localhost h{number}\n")

    def _is_up(self, number):
        assert self._process.poll() is None, (self.folder / "bed.log").read_text()
        with contextlib.suppress(subprocess.CalledProcessError, OSError, ValueError):
            return self.sh(number, "systemctl is-active ssh dbus.socket").split() == ["active", "active"]
        return False

    def _init_of(self, number):
        files = [cgroup / f"h{number}/payload/init.scope/cgroup.procs" for cgroup in _cgroups()]
        pids = [pid for file in files if file.exists() for pid in file.read_text().split()]
        for pid in pids:  # its children are there for a moment, too
            with contextlib.suppress(OSError):
                if "\t1\nNSpgid" in Path(f"/proc/{pid}/status").read_text():
                    return pid
        raise ValueError(f"h{number} has no init")

    def sh(self, number, script, **options):
        """Run commands as root on a host, without its network."""
        path = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        return _call(
            "nsenter", "--all", "--target", str(self._init_of(number)), "sh", "-ec", script, env=path, **options
        )

    def install(self, number, program, path):
        with program.open("rb") as content:
            self.sh(number, f"mkdir -p {os.path.dirname(path)}; cat >{path}; chmod 755 {path}", stdin=content)  # noqa: PTH120

    def add_unit(self, number, name, command, *settings):
        """Start a unit like those of TiUP."""
        lines = ["[Service]", f"ExecStart={command}", "User=tidb", "Restart=always", "RestartSec=15s", *settings]
        script = f"cat >/etc/systemd/system/{name}.service; systemctl daemon-reload; systemctl restart {name}"
        self.sh(number, script, input="\n".join(lines))

    def add_tikv(self, binaries, settings=lambda _number: ()):
        """Start the stand-in as TiUP lays it out, with a member of PD and a store on each host; return its URL."""
        members = ",".join(f"pd-{address(n)}=http://{address(n)}:2380" for n in NUMBERS)
        pds = ",".join(f"{address(n)}:2379" for n in NUMBERS)
        for n in NUMBERS:
            urls = f"--client-urls=http://{address(n)}:2379 --peer-urls=http://{address(n)}:2380"
            pd = f"--name=pd-{address(n)} {urls} --initial-cluster={members}"
            kv = f"--addr={address(n)}:20160 --pd-endpoints={pds} --raft-tick=300ms"
            for role, unit, flags in (("pd", "pd-2379", pd), ("tikv", "tikv-20160", kv)):
                place = f"/tidb-deploy/{unit}"
                self.install(n, binaries / f"{role}-server", f"{place}/bin/{role}-server")
                self.sh(n, f"mkdir -p {place}/log; chown -R tidb {place}")
                command = f"{place}/bin/{role}-server {flags} --data-dir={place}/data --log-file={place}/log/{role}.log"
                self.add_unit(n, unit, command, "Environment=GOMAXPROCS=1", "RestartSec=2s", *settings(n))
        return f"pd://{pds}"

    def cut_off(self):
        """Cut the hosts off from this machine, and so SSH."""
        _call("ip", "link", "set", LINK, "down")

    def connect(self):
        _call("ip", "link", "set", LINK, "up")
