"""A server on a slow disk gets SIGKILL while the limit is still in force."""

import asyncio
import signal
import subprocess

import pytest

from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.hosts.node_disk import NodeDisk


@pytest.mark.parametrize(("iops", "ended_by"), [(1, signal.SIGKILL), (0, signal.SIGTERM)])
def test_only_a_hindered_server_is_killed_early(iops, ended_by, tmp_path, monkeypatch):
    async def state():
        return ServerState("running", server.pid)

    disk = NodeDisk(tmp_path, state)
    monkeypatch.setattr(disk, "_iops", iops)  # a real limit needs root
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as server:
        asyncio.run(disk.kill_if_hindered())
        server.terminate()
        assert server.wait() == -ended_by
