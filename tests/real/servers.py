"""The images that the trials use, what this machine can do with them, and the commands of the trials."""

import asyncio
import contextlib
import os
import platform
import shlex
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from quorumquake.cluster.hosts.docker import locality
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import ensure_images, run_once
from quorumquake.cluster.hosts.docker.objects import new_name
from quorumquake.cluster.linux.loop_disk import why_no_disks
from quorumquake.cluster.linux.netns import is_privileged
from quorumquake.cluster.tikv.clients.client_rust import build as rust_build
from quorumquake.cluster.tikv.clients.library import CLIENT_GO, prepare_library
from quorumquake.cluster.tikv.releases import MODES_SINCE, is_older, release_name
from quorumquake.cluster.tikv.setup.layout import PROGRAMS, ClusterLayout
from quorumquake.cluster.tikv.setup.versions import check_tags, read_versions
from quorumquake.harness.config.given_options import docker_options
from quorumquake.harness.core.errors import EnvironmentFailure

ROOT = Path(__file__).parents[2]
USUAL = docker_options({})
LIMIT_S = 600  # for a command; then it is interrupted, so that it removes its cluster
_VARIABLES = "choose others with PD_IMAGE, KV_IMAGE and VERSION"


@dataclass
class Servers:
    """``found`` has what the programs of each tag say of their versions."""

    pd_image: str
    kv_image: str
    version: str
    upgrade_to: str
    folder: Path
    is_local: bool = True
    found: dict = field(default_factory=dict)
    tidb_image: str = USUAL.tidb_image

    @staticmethod
    def named_by(variables, folder):
        defaults = {"PD_IMAGE": USUAL.pd_image, "KV_IMAGE": USUAL.kv_image, "VERSION": USUAL.version, "UPGRADE_TO": ""}
        named = (variables.get(name) or default for name, default in defaults.items())
        return Servers(*named, folder.resolve(), tidb_image=variables.get("TIDB_IMAGE") or USUAL.tidb_image)

    @property
    def options(self):
        return ("--pd-image", self.pd_image, "--kv-image", self.kv_image, "--version", self.version)

    def prepare(self, say):
        """Pull the images and build the client, so that no trial fails for that, or counts the time."""
        if self.upgrade_to:
            check_tags(self.version, self.upgrade_to)
        layout = ClusterLayout.of(new_name(), replace(USUAL, pd_image=self.pd_image, kv_image=self.kv_image))
        with contextlib.closing(Engine()) as engine:
            for tag in filter(None, (self.version, self.upgrade_to)):
                asyncio.run(ensure_images(engine, list(layout.images(tag).values()), _VARIABLES))
                self.found[tag] = asyncio.run(read_versions(partial(run_once, engine, layout.name), layout, tag))
            self.is_local = locality.shares_machine(engine)
        prepare_library(CLIENT_GO, say)
        self.folder.mkdir(parents=True, exist_ok=True)

    def versions(self, with_upgrade):
        """Return the version of both programs, or ``PD/TiKV`` if they differ."""
        tags = filter(None, (self.version, with_upgrade and self.upgrade_to))
        of_tags = (dict.fromkeys(str(each) or tag for each in self.found[tag].values()) for tag in tags)
        return " to ".join(map("/".join, of_tags))

    def copy_tikv(self, name):
        """Copy the store's program out of its image into a file of this name, and return its path."""
        with contextlib.closing(Engine()) as engine, tempfile.TemporaryFile(dir=self.folder) as packed:
            container = engine.api.create_container(f"{self.kv_image}:{self.version}")
            try:
                packed.writelines(engine.api.get_archive(container, PROGRAMS["tikv"])[0])
            finally:
                engine.api.remove_container(container, v=True)
            packed.seek(0)
            with tarfile.open(fileobj=packed) as archive, (self.folder / name).open("wb") as file:
                shutil.copyfileobj(archive.extractfile(archive.next()), file)
        (self.folder / name).chmod(0o755)
        return self.folder / name

    def log_of(self, trial):
        return self.folder / trial / "output.txt"

    def call(self, trial, *words, module="quorumquake", cwd=None, limit_s=LIMIT_S):
        """Run a command in the folder of a trial, and add what it prints to its log; return the code and that text."""
        log = self.log_of(trial)
        log.parent.mkdir(exist_ok=True)
        words = list(map(str, words))
        with log.open("a") as file:
            print(f"$ {shlex.join([module, *words])}", file=file, flush=True)
            before = file.tell()
            process = subprocess.Popen(
                [sys.executable, "-m", module, *words],
                cwd=cwd or log.parent,
                env=os.environ | {"PYTHONPATH": str(ROOT)},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                start_new_session=True,  # it gets one interrupt, from here
            )
            try:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(limit_s)
            finally:
                if process.poll() is None:
                    process.send_signal(signal.SIGINT)
                    process.wait()
        return process.returncode, log.read_bytes()[before:].decode(errors="replace")


# What a trial can need. Each returns what is lacking.


def local_engine(servers):
    return "" if servers.is_local else "needs a Docker engine on this machine"


def disks(servers):
    return local_engine(servers) or ("" if is_privileged() else "needs root") or why_no_disks()


def clocks(servers):
    return local_engine(servers) or ("" if platform.machine() == "x86_64" else "needs x86-64")


def tidb(servers):
    """Pull the images of TiDB. Only some trials need them, so the others can run without."""
    images = [f"{servers.tidb_image}:{tag}" for tag in (servers.version, servers.upgrade_to) if tag]
    try:
        with contextlib.closing(Engine()) as engine:
            asyncio.run(ensure_images(engine, images, _VARIABLES))
    except EnvironmentFailure:
        return f"needs {' and '.join(images)}, or another TIDB_IMAGE"
    return local_engine(servers)


def go(_servers):
    return "" if shutil.which("go") else "needs Go"


def rust(_servers):
    return "" if rust_build.is_available() else "needs Rust"


def second_version(servers):
    return "" if servers.upgrade_to else "needs UPGRADE_TO"


def pipelining(servers):
    since = MODES_SINCE["pipelined"]
    return f"needs TiKV {release_name(since)}" if is_older(str(servers.found[servers.version]["tikv"]), since) else ""
