"""Finds the faults in force on a cluster in Docker, and removes them. It needs no record of them."""

from __future__ import annotations

from typing import Final

from quorumquake.cluster.docker.node import DockerNode
from quorumquake.cluster.docker.nodes import Nodes
from quorumquake.cluster.docker.restarts import Restarts
from quorumquake.cluster.linux.clock.clocks import ProcessClocks, has_true_clocks
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.errors import EnvironmentFailure

TRUE_MS: Final = 1.0  # a clock that is off by less counts as true
HARMLESS_MS: Final = 1000.0  # what a drift may have left on a monotonic clock, which is returning to true time


class Healing:
    """Reads the state of processes, networks and clocks, and brings it back to normal."""

    def __init__(self, nodes: Nodes, restarts: Restarts, networks: NodeNetworks, clocks: ProcessClocks) -> None:
        self._nodes = nodes
        self._restarts = restarts
        self._networks = networks
        self._clocks = clocks

    async def residue(self, least_ms: float = TRUE_MS) -> list[str]:
        """Return one sentence for each fault in force, also for those of other programs.

        Clock errors below ``least_ms`` do not count.

        Raises:
            EnvironmentFailure: the state of a node cannot be read.
        """
        found = await self._networks.residue()
        for node in self._nodes:
            state = await node.state()
            if state.status != "running":
                found.append(f"{node.name} is {state.status}")
            else:
                errors = await self._clock_errors(state.pid, least_ms)
                found += [f"the {clock} clock of {node.name} is off by {ms:g} ms" for clock, ms in errors.items()]
        return found

    async def heal(self) -> list[str]:
        """Remove all faults, including those of other programs; return one sentence for each failure."""
        failures = []
        try:
            await self._networks.clear()
        except EnvironmentFailure as failure:
            failures.append(str(failure))
        for node in self._nodes:
            try:
                await self._heal_server(node)
            except EnvironmentFailure as failure:
                failures.append(f"{node.name}: {failure}")
        return failures

    async def _heal_server(self, node: DockerNode) -> None:
        state = await node.resume()
        if state.status == "dead":
            await node.start()
            await self._restarts.wait_for_service(node.name)
            state = await node.state()
        if state.status != "running":
            raise EnvironmentFailure(f"the server is {state.status}")
        if await self._clock_errors(state.pid):
            await self._clocks.drift(state.pid, 0)
            await self._clocks.skew(state.pid, 0)
            if await self._clock_errors(state.pid):
                # A running process must not see its monotonic clock step. A new process has true time.
                await node.kill()
                self._clocks.forget(state.pid)
                await node.start()

    async def _clock_errors(self, pid: int, least_ms: float = TRUE_MS) -> dict[str, float]:
        """The clocks of a process that are wrong, each with its error in milliseconds. None without root.

        Measuring a clock stops the process, so processes with true clocks are left out.
        """
        if not self._clocks.capability().available or has_true_clocks(pid):
            return {}
        measured = (await self._clocks.look(pid)).measured
        errors = {clock: float(measured[f"{clock}_ms"]) for clock in ("wall", "monotonic")}
        return {clock: ms for clock, ms in errors.items() if abs(ms) >= least_ms}
