"""The clocks of servers: a step is undone also if it has crashed the server, and shifted clocks are refused."""

import asyncio
import os
import signal
import sys
from contextlib import nullcontext

import pytest

from quorumquake.cluster.hosts.clocks import ServerClocks
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.aio import until_true
from tests.cluster.hosts.process_host import ProcessHost
from tests.support.needs import in_time_namespace, need_root


@pytest.mark.long
@pytest.mark.parametrize("crashes", [False, True])
def test_the_server_has_true_time_after_the_fault(crashes, tmp_path):
    need_root()
    program = f"import os, time; open('{tmp_path}/%d' % os.getpid(), 'w'); time.sleep(600)"
    host = ProcessHost(
        "db", "db", "127.0.0.1", 1, namespace="/proc/self/ns/net", server=[sys.executable, "-c", program]
    )
    servers = Servers([host], ServerProfile(), None)
    clocks = ServerClocks(servers)

    async def start():
        pid = (await servers["db"].order("start")).pid
        while not (tmp_path / str(pid)).exists():  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        return pid

    async def main():
        try:
            pid = await start()
            assert (await clocks.step_monotonic("db", -5 * SECOND)).verified
            assert await clocks.errors("db", pid, 100) == {"monotonic": pytest.approx(-5000, abs=100)}
            if crashes:
                os.kill(pid, signal.SIGKILL)
                while (await host.state()).status != "dead":  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
                pid = await start()
            assert (await clocks.step_monotonic("db", 5 * SECOND)).verified
            assert await clocks.errors("db", pid, 100) == {}
        finally:
            await servers.kill("db")

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.parametrize("offset_s", [0, 5])
def test_a_time_namespace_with_other_offsets_is_refused_before_the_run(offset_s, tmp_path):
    server = [*in_time_namespace(f"--monotonic={offset_s}"), "sh", "-c", f"touch {tmp_path}/runs; exec sleep 600"]
    host = ProcessHost("db", "db", "127.0.0.1", 1, namespace="/proc/self/ns/net", server=server)
    servers = Servers([host], ServerProfile(), None)

    async def main():
        try:
            await servers["db"].order("start")
            assert await until_true((tmp_path / "runs").exists, 60, 0.05)
            with pytest.raises(EnvironmentFailure, match=r"db .*time namespace") if offset_s else nullcontext():
                await ServerClocks(servers).prepare()
        finally:
            await servers.kill("db")

    asyncio.run(main())
