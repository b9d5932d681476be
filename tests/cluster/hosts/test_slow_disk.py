"""The proof of a slow disk, on a real disk with a real limit."""

import asyncio
import os
import subprocess
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.hosts.node_disk import NodeDisk
from quorumquake.cluster.linux.write_limit import WriteLimit
from tests.support.needs import need_disks, need_program

pytestmark = pytest.mark.long

GROUPS = Path("/sys/fs/cgroup/blkio")


@pytest.fixture
def disk(tmp_path):
    """The disk of an idle server in a control group of its own."""
    need_disks()
    if not GROUPS.exists():
        pytest.skip(f"needs version 1 of control groups at {GROUPS}")  # the bed qemu has version 2

    async def state():
        return ServerState("running", server.pid)

    made = NodeDisk(tmp_path / "disk", state)
    made.create(128 << 20, 0)
    (group := GROUPS / f"quorumquake-test-{os.getpid()}").mkdir()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as server:
        (group / "cgroup.procs").write_text(str(server.pid))
        yield made
    group.rmdir()
    made.files.remove()


def test_a_slow_disk_is_verified_where_dd_does_not_write_directly(disk, tmp_path, monkeypatch):
    """Such is the dd of Ubuntu 26.04."""
    (tmp_path / "dd").write_text(f'#!/bin/bash\nexec {need_program("dd")} "${{@/oflag=direct/status=none}}"\n')
    (tmp_path / "dd").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    async def main():
        return await disk.slow(10), await disk.slow(0)

    assert [evidence.verified for evidence in asyncio.run(main())] == [True, True]


def test_writes_that_fail_prove_nothing(disk):
    limit = WriteLimit(asyncio.run(disk._state()).pid, disk.files.device())
    with Path(__file__).open("rb") as unwritable:
        assert limit.time_writes(unwritable.fileno(), 4) == 0
