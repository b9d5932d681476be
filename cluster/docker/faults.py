"""The faults of a cluster in Docker. Each is measured before and after it is injected or removed."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from quorumquake.cluster.api import Cut, Degradation, Evidence
from quorumquake.cluster.docker.node import DockerNode, ServerState, Status
from quorumquake.cluster.docker.nodes import Nodes
from quorumquake.cluster.docker.restarts import Restarts
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.tikv.pd_api import PdApi, until
from quorumquake.cluster.tikv.pd_operations import PdFaults
from quorumquake.harness.core.time import MILLISECOND

TSO_S: Final = 3.0  # for the TSO to follow the clock of PD's leader; 0.1 s is enough on an idle machine
TSO_TOLERANCE_MS: Final = 200  # PD saves the TSO every 50 ms
KILLED: Final = 137  # the exit code after SIGKILL


class DockerFaults(PdFaults):
    """Implements ``cluster.api.Faults``."""

    restart_resets_clocks = True

    def __init__(
        self, nodes: Nodes, restarts: Restarts, api: PdApi, networks: NodeNetworks, clocks: ProcessClocks
    ) -> None:
        super().__init__(api, nodes.name_at)
        self._nodes = nodes
        self._restarts = restarts
        self._networks = networks
        self._clocks = clocks

    async def partition(self, cut: Cut) -> Evidence:
        """Cut links; verified by connection attempts from inside the nodes' networks."""
        return await self._networks.partition(cut)

    async def heal(self, cut: Cut) -> Evidence:
        """Remove a cut."""
        return await self._networks.heal(cut)

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Degrade the network of these nodes."""
        return await self._networks.degrade(nodes, how)

    async def kill(self, node: str) -> Evidence:
        """Send SIGKILL."""
        return await self._change_process(node, DockerNode.kill, "dead")

    async def stop(self, node: str) -> Evidence:
        """Send SIGTERM, and wait. ``graceful`` in the evidence says whether the server ended by itself in time."""
        began = time.monotonic()
        evidence = await self._change_process(node, DockerNode.stop, "dead")
        exit_code = (await self._nodes[node].state()).exit_code
        evidence.measured |= {
            "graceful": exit_code != KILLED,
            "exit_code": exit_code,
            "stopped_after_ms": round((time.monotonic() - began) * 1000),
        }
        return evidence

    async def start(self, node: str) -> Evidence:
        """Start the server from its disk, and wait until it accepts connections."""
        evidence = await self._change_process(node, DockerNode.start, "running")
        began = time.monotonic()
        answers = await self._restarts.wait_for_service(node)
        evidence.measured |= {"answers": answers, "answered_after_ms": round((time.monotonic() - began) * 1000)}
        # An answer is not required, because other faults may prevent it. But the server may have ended meanwhile.
        state = await self._nodes[node].state()
        return Evidence(state.status == "running", {**evidence.measured, "after": _measured(state)})

    async def pause(self, node: str) -> Evidence:
        """Freeze the server."""
        return await self._change_process(node, DockerNode.pause, "paused")

    async def resume(self, node: str) -> Evidence:
        """Resume the server."""
        return await self._change_process(node, DockerNode.resume, "running")

    async def _change_process(
        self, node: str, change: Callable[[DockerNode], Awaitable[ServerState]], wanted: Status
    ) -> Evidence:
        before = await self._nodes[node].state()
        after = await change(self._nodes[node])
        if wanted == "dead" and before.pid:
            self._clocks.forget(before.pid)  # the next process has true time
        return Evidence(after.status == wanted, {"before": _measured(before), "after": _measured(after)})

    async def skew(self, node: str, offset_ns: int) -> Evidence:
        """Skew the wall clock of the server; verified by its own reading, and on PD's leader also by the TSO."""

        async def skew(pid: int) -> Evidence:
            evidence = await self._clocks.skew(pid, offset_ns)
            if offset_ns > 0 and self.pd_leader() == node:
                evidence.measured["tso_offset_ms"] = await self._tso_offset_ms(node, offset_ns)
            return evidence

        return await self._change_clocks(node, skew, undone=offset_ns == 0)

    async def drift(self, node: str, ppm: int) -> Evidence:
        """Change the rate of the server's clocks."""
        return await self._change_clocks(node, lambda pid: self._clocks.drift(pid, ppm), undone=ppm == 0)

    async def step_monotonic(self, node: str, offset_ns: int) -> Evidence:
        """Step the monotonic clocks of the server."""

        async def step(pid: int) -> Evidence:
            if offset_ns < 0 and self._clocks.needs_restart(pid):
                # A running process must not see its clock go back, and a new process has true time.
                await self.kill(node)
                evidence = await self.start(node)
                evidence.measured["restarted"] = "a monotonic clock that was ahead is undone by a restart"
                return evidence
            return await self._clocks.step_monotonic(pid, offset_ns)

        return await self._change_clocks(node, step, undone=False)

    async def _change_clocks(
        self, node: str, change: Callable[[int], Awaitable[Evidence]], *, undone: bool
    ) -> Evidence:
        """Change the clocks of the server's process; a frozen one is resumed for the few milliseconds that this takes.

        Args:
            node: the node.
            change: changes the clocks of the process with this number.
            undone: whether the change removes a fault: then it is verified if there is no process.
        """
        server = self._nodes[node]
        state = await server.state()
        if state.status == "dead":
            return Evidence(undone, {"state": "dead"})
        if state.status != "paused":
            return await change(state.pid)
        await server.resume()
        try:
            evidence = await self._change_clocks(node, change, undone=undone)
        finally:
            await server.pause()
        evidence.measured["thawed"] = "for as long as the change took"
        return evidence

    async def _tso_offset_ms(self, node: str, offset_ns: int) -> float | None:
        """The offset of the TSO from true time, once it has followed a clock that is ahead."""
        address = self._nodes[node].spec.host_port

        async def read_offset_ms() -> float | None:
            physical = await self._api.tso_physical_ms(address)
            return None if physical is None else round(physical - time.time_ns() / MILLISECOND, 1)

        def has_followed(found_ms: float | None) -> bool:
            return found_ms is not None and abs(found_ms - offset_ns / MILLISECOND) < TSO_TOLERANCE_MS

        return await until(read_offset_ms, has_followed, TSO_S)

    async def add_store(self, node: str) -> Evidence:
        """Add a store."""
        return await self._nodes.add_store(node)

    async def remove_store(self, node: str) -> Evidence:
        """Drain and remove a store."""
        return await self._nodes.remove_store(node)


def _measured(state: ServerState) -> dict[str, object]:
    return {"state": state.status, "pid": state.pid}
