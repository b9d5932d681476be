"""The ability ``Disks`` for servers of this machine that have disks of their own."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping

from msgspec.structs import replace

from quorumquake.cluster.api import FAULT_ABILITIES, Capability, Evidence
from quorumquake.cluster.hosts.node_disk import NodeDisk
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.linux.write_limit import why_no_write_limit
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.server_exits import ServerExit


def disk_capabilities(why_not: str) -> dict[str, Capability]:
    """Return which faults of disks work; ``why_not`` is the reason why none does, or empty."""
    reasons = dict.fromkeys(FAULT_ABILITIES["disks"], why_not) | {"slow_disk": why_not or why_no_write_limit()}
    return {name: Capability.unless(reason) for name, reason in reasons.items()}


class ServerDisks:
    """Injects the faults of disks.

    Args:
        servers: the servers.
        disks: returns the disks that exist now, by node.
    """

    def __init__(self, servers: Servers, disks: Callable[[], Mapping[str, NodeDisk]]) -> None:
        self._servers = servers
        self._disks = disks
        self._overflows: dict[str, ServerExit] = {}  # by node, with times since 1970

    def of(self, node: str) -> NodeDisk:
        """Return the disk of a node."""
        return self._disks()[node]

    async def sync(self) -> None:
        """Write everything to the disks, so that a power loss takes only what the servers write from now on."""
        await asyncio.gather(*(disk.call(disk.files.sync) for disk in self._disks().values()))

    async def cut_power(self, node: str, after_start_ms: int = 0) -> Evidence:
        """Kill the server, then discard what it has not synced; verified by the loss of such a write.

        With ``after_start_ms``, restart the server first, and cut the power that long after its start. The kill
        precedes the loss, because a server that outlived its disk would see errors that no power loss causes.
        """
        disk = self.of(node)
        server = self._servers[node]
        killed = await self._servers.kill(node)  # before a stall is lifted, or the server would finish its writes
        async with disk.unhindered():
            if after_start_ms:
                await server.order("start")
                await asyncio.sleep(after_start_ms / 1000)
                killed = await self._servers.kill(node)
            lost = killed.verified and await server.alone(lambda: disk.call(disk.files.lose_power))
        if killed.verified:
            self._servers.in_doubt.add(node)
        return Evidence(lost, {**killed.measured, "unsynced_write_lost": lost})

    async def stall_disk(self, node: str, on: bool) -> Evidence:
        """Freeze the node's file system; if ``on`` is false, thaw it and restart a server that has exited meanwhile.

        The evidence is verified if a test write then waits, or succeeds after the thaw.
        """
        evidence = await self.of(node).stall(on)
        if not on:
            await self._servers.revive(node)
        return evidence

    async def stall_disk_and_log(self, node: str) -> Evidence:
        """Freeze the node's file system, and block the server's output. ``stall_disk`` ends both."""
        return await self.of(node).stall(on=True, with_log=True)

    async def slow_disk(self, node: str, iops: int) -> Evidence:
        """Limit the server's control group to ``iops`` writes a second; 0 removes the limit."""
        return await self.of(node).slow(iops)

    async def fill_disk(self, node: str, on: bool, reserve_ms: int = 0) -> Evidence:
        """Fill the disk with a file; if ``on`` is false, remove it and restart a server that has exited meanwhile.

        For the first ``reserve_ms``, some of the space that the server reserves stays free.
        """
        if on:
            return await self.of(node).fill(reserve_ms / 1000)
        evidence = await self.of(node).free()
        await self._servers.revive(node)
        return evidence

    def unhindered(self, node: str) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context in which the node's disk is neither stalled nor slowed."""
        return self.of(node).unhindered() if node in self._disks() else contextlib.nullcontext()  # TiDB has none

    async def overflows(self, origin_ns: int) -> list[ServerExit]:
        """Return an entry for each disk that was ever found full without a fault, with times since ``origin_ns``."""
        for node, disk in self._disks().items():
            if node in self._overflows:
                continue
            of_machine = await disk.call(disk.why_machine_is_full)
            if reason := of_machine or await disk.call(disk.why_full):
                full = ServerExit(time.time_ns(), node, 0, "full", [reason], machine_is_full=bool(of_machine))
                self._overflows[node] = full
        return [replace(each, time=each.time - origin_ns) for each in self._overflows.values()]

    async def residue(self) -> list[str]:
        """Return one sentence for each fault in force."""
        return [
            f"the disk of {node} is {word}" for node, disk in self._disks().items() for word in await disk.residue()
        ]

    async def clear(self) -> list[str]:
        """Remove all faults, also those of another process; return one sentence for each failure."""
        failures = []
        for node, disk in self._disks().items():
            try:
                await disk.stall(on=False)
                await disk.free()
                if "slow" in await disk.residue():
                    await disk.slow(0)
            except EnvironmentFailure as failure:
                failures.append(f"{node}: {failure}")
        return failures
