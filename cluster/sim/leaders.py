"""Leaders and regions of the simulated cluster: finding and moving leaders, splitting and merging regions.

Requests go over the network, like those of pd-ctl, and the servers answer them. An answer does not prove the effect, so
each method then waits until the effect is visible.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.api import CombinedFaults, Evidence
from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_rpc import Budget, PdClient, Rpc
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import SimNode
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.tikv import TikvServer
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop

CONTROL: Final = "control"  # the machine from which faults are injected; its links have no faults
_LIMIT_NS: Final = 5 * SECOND
_RPC_TIMEOUT_NS: Final = SECOND


async def wait_until(loop: VirtualLoop, condition: Callable[[], bool], limit_ns: int) -> bool:
    """Check the condition every 10 ms; return whether it became true within the limit."""
    deadline = loop.now() + limit_ns
    while not condition():
        if loop.now() >= deadline:
            return False
        await loop.sleep_until(loop.now() + 10 * MILLISECOND)
    return True


class SimLeaders(CombinedFaults):
    """The methods of ``cluster.api.Faults`` about leaders and regions."""

    def __init__(self, network: SimNetwork, nodes: Sequence[SimNode]) -> None:
        super().__init__(reason="the simulated cluster does not model this fault")
        self._loop = network.loop
        self._network = network
        self._stream = network.streams("control")
        self._pd = [node for node in nodes if isinstance(node, PdMember)]
        self._tikv = [node for node in nodes if isinstance(node, TikvServer)]
        self._rpc = Rpc(CONTROL, network)
        self._pd_client = PdClient(self._rpc, [member.name for member in self._pd])

    # Who leads.

    def pd_leader(self) -> str | None:
        """Return the PD member that serves timestamps."""
        return next((member.name for member in self._pd if member.runs and member.is_leader), None)

    def region(self, key: bytes) -> wire.Region | None:
        """Return the region of a key, in the newest version that a running server has."""
        found = [region for server in self._tikv if server.runs for region in server.regions()]
        return max(
            (region for region in found if region.contains(key)), key=lambda region: region.epoch.version, default=None
        )

    def _regions(self) -> list[wire.Region]:
        """Return all regions that running servers have, in the order of their keys."""
        found: list[wire.Region] = []
        region = self.region(b"")
        while region is not None:
            found.append(region)
            region = self.region(region.end) if region.end != wire.INFINITY else None
        return found

    def region_leader(self, key: bytes) -> str | None:
        """Return the server that leads the region of a key. If several believe they do, the newest term counts."""
        region = self.region(key)
        if region is None:
            return None
        leading = [server for server in self._tikv if server.runs and server.leads(region.id)]
        return max(leading, key=lambda server: server.term(region.id)).name if leading else None

    def leaders(self) -> Mapping[str, str]:
        """Return all leaders: ``pd``, and ``region ID`` for each region that has one."""
        pd = self.pd_leader()
        found = {} if pd is None else {"pd": pd}
        for region in sorted(self._regions(), key=lambda region: region.id):
            leader = self.region_leader(region.start)
            if leader is not None:
                found[f"region {region.id}"] = leader
        return found

    def region_starts(self) -> Sequence[bytes] | None:
        """Return the first key of each region; None if the running servers do not have all regions."""
        regions = self._regions()
        return [region.start for region in regions] if regions and regions[-1].end == wire.INFINITY else None

    # Changes.

    async def transfer_pd_leader(self) -> Evidence:
        """Make PD's leader resign; verified when another member serves."""
        await wait_until(self._loop, lambda: self.pd_leader() is not None, _LIMIT_NS)
        before = self.pd_leader()
        for member in self._pd:
            if member.name == before:
                member.run(member.transfer_leader)
        moved = before is not None and await wait_until(
            self._loop, lambda: self.pd_leader() not in {None, before}, _LIMIT_NS
        )
        return Evidence(moved, {"before": before, "after": self.pd_leader()})

    async def transfer_region_leader(self, key: bytes) -> Evidence:
        """Transfer the leadership of a region to another of its servers; verified when another server leads."""
        await wait_until(self._loop, lambda: self.region_leader(key) is not None, _LIMIT_NS)
        before = self.region_leader(key)
        region = self.region(key)
        running = [server.name for server in self._tikv if server.runs]
        targets = [peer for peer in region.peers if peer != before and peer in running] if region else []
        if before is None or region is None or not targets:
            return Evidence(False, {"before": before, "after": None})
        target = self._stream.choice(targets)
        await self._rpc.call(before, wire.TransferLeader(region.id, target), _RPC_TIMEOUT_NS)
        moved = await wait_until(self._loop, lambda: self.region_leader(key) not in {None, before}, _LIMIT_NS)
        measured = {"region": region.id, "before": before, "target": target, "after": self.region_leader(key)}
        return Evidence(moved, measured)

    async def lead_from(self, replica: int) -> Evidence:
        """Transfer the leadership of each region to its replica with this number; verified when that leads."""
        wanted = {region.start: sorted(region.peers)[replica % len(region.peers)] for region in self._regions()}
        for key, target in wanted.items():
            deadline = self._loop.now() + _LIMIT_NS
            while (leader := self.region_leader(key)) != target and self._loop.now() < deadline:
                region = self.region(key)
                if leader and region:
                    await self._rpc.call(leader, wire.TransferLeader(region.id, target), _RPC_TIMEOUT_NS)
                await wait_until(self._loop, lambda: self.region_leader(key) == target, SECOND)  # noqa: B023
        others = [key for key, target in wanted.items() if self.region_leader(key) != target]
        return Evidence(not others, {"regions": len(wanted), "led_by_others": len(others)})

    async def incomplete_regions(self) -> int:
        """Count the regions whose leader does not have all replicas."""
        running = [server for server in self._tikv if server.runs]
        regions = self._regions()
        return sum(not any(server.has_all_replicas(region.id) for server in running) for region in regions)

    async def split_region(self, key: bytes) -> Evidence:
        """Split the region of ``key`` at ``key``; verified when PD knows the new region."""
        await wait_until(self._loop, lambda: self.region_leader(key) is not None, _LIMIT_NS)
        before = self.region(key)
        leader = self.region_leader(key)
        if before is None or leader is None:
            return Evidence(False, {"leader": leader})
        answer: Any = wire.Done()
        if before.start != key:
            answer = await self._rpc.call(leader, wire.SplitRegion(key), _RPC_TIMEOUT_NS)
        routed = await self._wait_for_pd(key, lambda region: region.start == key)
        measured = {"region": before.id, "leader": leader, "answer": type(answer).__name__, "routed": routed}
        return Evidence(routed, measured)

    async def merge_region(self, key: bytes, *, only: bool = False) -> Evidence:
        """Merge the region of ``key`` into a neighbour; verified when PD routes its first key to another region.

        The replicas of both must be on the same servers, because the simulated cluster cannot move replicas. If no
        neighbour fits, this merges the next region that has one, unless ``only`` that of the key is wanted.
        """
        found = self._find_merge(key)
        if found is None or (only and not found[0].contains(key)):
            return Evidence(False, {"why": "no neighbouring regions have their replicas on the same servers"})
        source, target = found
        leader = self.region_leader(source.start)
        measured = {"region": source.id, "into": target.id, "leader": leader}
        if leader is None:
            return Evidence(False, measured)
        answer = await self._rpc.call(leader, wire.MergeRegion(source.id, target), _RPC_TIMEOUT_NS)
        if isinstance(answer, wire.ServerIsBusy):
            return Evidence(False, {**measured, "why": answer.why})
        merged = await self._wait_for_pd(source.start, lambda region: region.id != source.id)
        return Evidence(merged, {**measured, "answer": type(answer).__name__, "routed": merged})

    def _find_merge(self, key: bytes) -> tuple[wire.Region, wire.Region] | None:
        """Return a region, at or after ``key`` if possible, and a neighbour into which it can merge."""
        regions = self._regions()
        first = next((at for at, region in enumerate(regions) if region.contains(key)), 0)
        for at in [*range(first, len(regions)), *range(first)]:
            beside = [*regions[max(at - 1, 0) : at], *regions[at + 1 : at + 2]]
            targets = [region for region in beside if set(region.peers) == set(regions[at].peers)]
            if targets:
                return regions[at], self._stream.choice(targets)
        return None

    async def _wait_for_pd(self, key: bytes, condition: Callable[[wire.Region], bool]) -> bool:
        """Ask PD for the region of ``key`` until the condition holds; return whether it does."""
        deadline = self._loop.now() + _LIMIT_NS
        while True:
            with contextlib.suppress(UnavailableBeforeCommit):
                info = await self._pd_client.region(key, Budget(self._loop, self._stream, _RPC_TIMEOUT_NS))
                if info.region is not None and condition(info.region):
                    return True
            if self._loop.now() >= deadline:
                return False
            await self._loop.sleep_until(self._loop.now() + SECOND // 10)
