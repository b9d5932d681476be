"""What holds for the nodes of a hosts file, however they are reached. They are db1 to db3, with the own fault flag."""

import asyncio
import contextlib
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorumquake.cluster.api import Cut, Degradation
from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.hosts.inventory.nodes import OF_NETWORKS, OF_SERVERS, Inventory
from quorumquake.cluster.linux.links import probe_links
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE

ROOT = Path(__file__).parents[3]
CUT = Cut.between(["db3"], ["db1", "db2"])


@contextlib.asynccontextmanager
async def prepared(path):
    nodes = Inventory(read_hosts(path), path)
    try:
        await nodes.prepare((*OF_SERVERS, *OF_NETWORKS))
        yield nodes
    finally:
        await nodes.close()


def shown(evidence):
    assert evidence.verified, evidence
    assert ERROR_IN_FORCE not in evidence.measured
    return evidence.measured


async def connects(nodes, source, target, port):
    command = ["timeout", "5", "bash", "-c", f": <>/dev/tcp/{nodes.hosts[target].address}/{port}"]
    return not (await nodes.hosts[source].run(command)).status


async def each_fault_is_verified_and_undone(path, crash):
    """``crash`` makes db2 panic."""
    async with prepared(path) as nodes:
        servers, networks = nodes.servers, nodes.networks
        with pytest.raises(EnvironmentFailure, match="another run uses db"):
            async with prepared(path):
                pass
        pid = shown(await servers.kill("db1"))["before"]["pid"]
        await asyncio.sleep(1.5)  # its host would have started it again by now
        assert shown(await servers.start("db1"))["after"]["pid"] not in (0, pid)
        assert shown(await servers.stop("db1"))["graceful"]
        shown(await servers.start("db1"))
        pid = shown(await servers.pause("db2"))["before"]["pid"]
        assert shown(await servers.resume("db2"))["after"]["pid"] == pid

        assert shown(await networks.partition(CUT))["links"] == 4
        assert await connects(nodes, "db1", "db2", 7000)
        assert await connects(nodes, "db1", "db3", 7001)  # another service of that node
        shown(await networks.heal(CUT))
        traffic = asyncio.create_task(_knock(nodes))
        assert shown(await networks.degrade(["db3"], Degradation(loss_ppm=500_000)))["lost"]
        traffic.cancel()
        shown(await networks.degrade(["db3"], Degradation()))
        link = (Cut.one_way(["db1"], ["db3"]), Degradation(loss_ppm=1_000_000))
        losing = asyncio.create_task(networks.degrade_links(*link, on=True))
        while not losing.done():
            await probe_links(nodes.hosts, link[0].links, link[0].links)
        assert shown(await losing)["lost"]
        assert (await probe_links(nodes.hosts, [("db2", "db3")], ()))["db2", "db3"].answered
        shown(await networks.degrade_links(*link, on=False))

        shown(await servers.own_fault("flag", on=True))
        assert (await nodes.hosts["db3"].run_own("cat /run/flag")).out.strip().endswith("100% it's")
        shown(await servers.own_fault("flag", on=False))
        assert (await nodes.hosts["db3"].run_own("test -e /run/flag")).status

        await servers.watch()
        assert servers.exits.found(0) == []
        crash()
        while not (exits := servers.exits.found(0)) or not servers.exits.has_served("db2") or not exits[0].restarted:
            await asyncio.sleep(0.3)
            await servers.watch()
        assert [(e.node, e.cause, e.exit_code, e.lines[0]) for e in exits] == [("db2", "crash", 2, "panic: planted")]
        await nodes.save_logs(path.parent / "logs")
        assert (path.parent / "logs/db1.log").read_text().count(" listening\n") == 2
        assert [await nodes.residue(name) for name in nodes.hosts] == ["", "", ""]


async def _knock(nodes):
    while True:
        await nodes.servers["db3"].answers()
        await asyncio.sleep(0.02)


async def inject_all(nodes, ending):
    """``ending`` is kill or stop. The cut is between nodes that keep their network."""
    shown(await nodes.networks.partition(Cut.between(["db2"], ["db3"])))
    shown(await nodes.servers.own_fault("flag", on=True))
    shown(await nodes.servers.pause("db2"))
    shown(await getattr(nodes.servers, ending)("db1"))


def kill_the_harness_under_faults(path, ending):
    """Return the time at which it was killed."""
    command = [sys.executable, "-m", "tests.servers.hosts.contract", path, ending]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as harness:
        try:
            assert harness.stdout.readline() == "in force\n"
        finally:
            harness.kill()
    return time.monotonic()


async def _hold(path, ending):
    async with prepared(Path(path)) as nodes:
        await inject_all(nodes, ending)
        print("in force", flush=True)  # noqa: T201
        await asyncio.sleep(600)


if __name__ == "__main__":
    asyncio.run(_hold(*sys.argv[1:]))
