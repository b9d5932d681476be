"""A user who may only use Docker, and a cluster whose servers do nothing."""

import asyncio
import contextlib
import encodings.idna
import encodings.latin_1  # noqa: F401 (the other user may not be able to import these later)
import io
import json
import multiprocessing
import os
import shutil
import tarfile
import tempfile
import time
from pathlib import Path

import msgspec
import pytest

from quorumquake.cluster.hosts.docker.engine import CLUSTER, HELPER_PART, PART, Engine
from quorumquake.cluster.hosts.docker.images import PAUSE_PROGRAM, ensure_pause_image, pause_archive
from quorumquake.cluster.hosts.docker.objects import create_network, remove_cluster
from quorumquake.cluster.hosts.docker.ownership import own_identity
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.cli import cluster_commands
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import ExitCode
from tests.cluster.linux.namespaces import require
from tests.support.needs import need_program

NAME = "netfault"
IMAGE = "quorumquake-test/idle"
NO_WRITER = 65534
ENGINE_SOCKET = Path("/var/run/docker.sock")


@pytest.fixture(scope="module")
def engine(docker_engine):
    require("iptables", "tc", "ip")
    engine = Engine()
    ensure_pause_image(engine)
    engine.api.import_image_from_data(idle_servers(), repository=IMAGE, tag="1")
    yield engine
    engine.api.remove_image(f"{IMAGE}:1")
    engine.close()
    for path in Path(tempfile.gettempdir()).glob("quorumquake-*"):
        if path.stat().st_uid == NO_WRITER:  # left by a killed harness
            shutil.rmtree(path) if path.is_dir() else path.unlink()


def idle_servers():
    """An image in which PD and TiKV do nothing."""
    with tarfile.open(fileobj=io.BytesIO(pause_archive())) as archive:
        program = archive.extractfile(PAUSE_PROGRAM.lstrip("/")).read()
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name in ("pd-server", "tikv-server"):
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(program), 0o755
            archive.addfile(entry, io.BytesIO(program))
    return buffer.getvalue()


@pytest.fixture
def nodes(engine):
    """Two nodes of a cluster whose creator has ended."""
    options = DockerOptions(pd=1, kv=1, subnet="198.18.62.0/24", pd_image=IMAGE, kv_image=IMAGE, version="1")
    made = DockerCluster(engine, ClusterLayout.of(NAME, options), "existing").hosts.values()

    async def make():
        for host in made:
            await host.create("/empty", b"")
            await host.order("start")

    try:
        create_network(engine, NAME, options.subnet, msgspec.json.encode(options), as_user(own_identity))
        asyncio.run(make())
        yield [host.network for host in made]
    finally:
        remove_cluster(engine, NAME)


def as_user(work):
    """Run ``work`` in a process of a user who may use Docker, but is not root; None if the process was killed."""
    context = multiprocessing.get_context("fork")
    ours, theirs = context.Pipe()

    def body():
        os.setgroups([ENGINE_SOCKET.stat().st_gid])
        os.setresgid(NO_WRITER, NO_WRITER, NO_WRITER)
        os.setresuid(NO_WRITER, NO_WRITER, NO_WRITER)
        try:
            theirs.send(work())
        except BaseException as error:  # noqa: BLE001 (raised below)
            theirs.send(error)

    process = context.Process(target=body)
    process.start()
    theirs.close()
    with ours:
        try:
            result = ours.recv() if ours.poll(100) else TimeoutError()
        except EOFError:
            result = None
    if isinstance(result, TimeoutError):
        process.kill()
    process.join()
    process.close()
    if isinstance(result, BaseException):
        raise result
    return result


def other_user():
    """Return the words that start a command as that user. It may use root's files, where Python and caches may lie."""
    user = [f"--reuid={NO_WRITER}", f"--regid={NO_WRITER}", f"--groups={ENGINE_SOCKET.stat().st_gid}"]
    files = [f"--{each}=-all,+dac_override" for each in ("inh-caps", "ambient-caps", "bounding-set")]
    return [need_program("setpriv", "util-linux"), *user, *files, "--securebits=+no_setuid_fixup"]


def helpers(engine):
    """All helpers except those of other clusters on this machine."""
    found = engine.api.containers(all=True, filters={"label": f"{PART}={HELPER_PART}"})
    return [helper for helper in found if helper["Labels"].get(CLUSTER) in (NAME, None)]


def helpers_after_a_while(engine, most):
    """Wait until all but so many helpers have ended by themselves; return those that have not."""
    deadline = time.monotonic() + 60
    while len(helpers(engine)) > most and time.monotonic() < deadline:
        time.sleep(0.1)
    return helpers(engine)


def status():
    output = io.StringIO()
    with contextlib.redirect_stdout(output):
        assert cluster_commands.status(NAME, {"format": "json"}) == ExitCode.VALID
    return json.loads(output.getvalue())[0]
