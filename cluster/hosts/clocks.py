"""The ability ``Clocks`` for servers that are processes of this machine."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.linux.clock.change import require_our_time
from quorumquake.cluster.linux.clock.clocks import ProcessClocks, why_no_clocks
from quorumquake.cluster.linux.clock.tracer import Tracer
from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import all_of

TRUE_MS: Final = 1.0  # a clock that is off by less counts as true
HARMLESS_MS: Final = 1000.0  # what a drift may have left on a monotonic clock, which is returning to true time

Witness = Callable[[str, int], Awaitable[dict[str, object]]]


class ServerClocks:
    """Changes the clocks of servers.

    Args:
        servers: the servers.
        witness: gets a node and the offset of its wall clock, and returns further measurements of that skew.
        tracer: stops the servers for a change; by default this process does.

    Attributes:
        traceable: gets a node, and returns a context within which all threads of its server can be stopped.
    """

    restart_resets_clocks = True

    def __init__(self, servers: Servers, witness: Witness | None = None, tracer: Tracer | None = None) -> None:
        self._servers = servers
        self._witness = witness
        self._clocks = ProcessClocks(tracer)
        self._tracer = self._clocks.tracer
        self.traceable: Callable[[str], AbstractAsyncContextManager[None]] = lambda _: nullcontext()
        self.capability = self._clocks.capability
        self._steps: dict[str, tuple[int, int]] = {}  # by node: the process that was stepped, and by how many ns
        servers.on_end = self._forget

    async def prepare(self) -> None:
        """Get ready for the running servers before a run, so that its first fault begins on time.

        Raises:
            EnvironmentFailure: the plan may have clock faults, but a server cannot.
        """

        async def prepare(server: Server) -> None:
            try:
                if pid := (await server.state()).pid:
                    require_our_time(pid)
                    with contextlib.suppress(ProcessEnded):  # the run reports that
                        await asyncio.to_thread(self._tracer.reach, server.name, pid)
            except EnvironmentFailure as failure:
                remedy = "run without clock faults, as with --nemesis all,-clock"
                raise EnvironmentFailure(
                    f"{server.name} cannot have clock faults, because {failure}: {remedy}"
                ) from None

        if self.capability().available:
            await all_of(map(prepare, self._servers))

    async def close(self) -> None:
        """Release the tracer's helpers. The clocks stay as they are."""
        await asyncio.to_thread(self._tracer.close)

    def _forget(self, pid: int) -> None:
        """Forget the clock changes of a process that has ended. The server's next process has true time."""
        self._clocks.forget(pid)
        self._steps = {node: steps for node, steps in self._steps.items() if steps[0] != pid}

    async def skew(self, node: str, offset_ns: int) -> Evidence:
        """Skew the wall clock of the server; verified by its own reading."""

        async def skew(pid: int) -> Evidence:
            evidence = await self._clocks.skew(pid, offset_ns)
            evidence.measured |= await self._witness(node, offset_ns) if self._witness else {}
            return evidence

        return await self._change(node, skew, undone=offset_ns == 0)

    async def drift(self, node: str, ppm: int) -> Evidence:
        """Change the rate of the server's clocks."""
        return await self._change(node, lambda pid: self._clocks.drift(pid, ppm), undone=ppm == 0)

    async def step_monotonic(self, node: str, offset_ns: int) -> Evidence:
        """Step the monotonic clocks of the server.

        A step may crash it. The next process has true time, so the step that undoes the first one leaves it alone.
        """

        async def step(pid: int) -> Evidence:
            stepped, total_ns = self._steps.get(node, (pid, 0))
            if stepped != pid and total_ns * offset_ns < 0:
                self._steps[node] = (stepped, total_ns + offset_ns)
                return Evidence(verified=True, measured={"restarted": "the server has ended, and has true time again"})
            self._steps[node] = (pid, offset_ns + (total_ns if stepped == pid else 0))
            if offset_ns < 0 and self._clocks.needs_restart(pid):
                evidence = await self._restart(node)
                evidence.measured["restarted"] = "a monotonic clock that was ahead is undone by a restart"
                return evidence
            return await self._clocks.step_monotonic(pid, offset_ns)

        return await self._change(node, step, undone=False)

    async def _restart(self, node: str) -> Evidence:
        """Kill and start a server to reset its clocks: a running process must not see its monotonic clock go back."""
        await self._servers.kill(node)
        return await self._servers.start(node)

    async def _change(self, node: str, change: Callable[[int], Awaitable[Evidence]], *, undone: bool) -> Evidence:
        """Change the clocks of the server's process; a frozen one is resumed for the few milliseconds that this takes.

        Args:
            node: the node.
            change: changes the clocks of the process with this number.
            undone: whether the change removes a fault: then it is verified if there is no process.
        """
        server = self._servers[node]
        while (state := await server.state()).pid and await asyncio.to_thread(self._tracer.reach, node, state.pid):
            pass  # the server may have been frozen or restarted meanwhile
        if state.status == "dead":
            return Evidence(undone, {"state": "dead"})
        if state.status != "paused":
            async with self.traceable(node):
                return await change(state.pid)
        await server.order("resume")
        try:
            evidence = await self._change(node, change, undone=undone)
        finally:
            await server.order("pause")
        evidence.measured["thawed"] = "for as long as the change took"
        return evidence

    async def correct(self, node: str, pid: int) -> None:
        """Return the clocks of a running server to true time, whoever has changed them."""
        if await self.errors(node, pid):
            await self._clocks.drift(pid, 0)
            await self._clocks.skew(pid, 0)
            if await self.errors(node, pid):
                await self._restart(node)

    async def errors(self, node: str, pid: int, least_ms: float = TRUE_MS) -> dict[str, float]:
        """Map ``wall`` and ``monotonic`` to that clock's error in ms, if the server has one of at least ``least_ms``.

        The result is empty if clock faults are unavailable on this machine.

        Measuring a clock stops the process, so processes with true clocks are left out.
        """
        if why_no_clocks():
            return {}
        try:
            await asyncio.to_thread(self._tracer.reach, node, pid)
            if await asyncio.to_thread(self._tracer.has_true_clocks, pid):
                return {}
        except EnvironmentFailure:
            if self.capability().available:
                raise
            return {}
        measured = (await self._clocks.look(pid)).measured
        errors = {clock: float(measured[f"{clock}_ms"]) for clock in ("wall", "monotonic")}
        return {clock: ms for clock, ms in errors.items() if abs(ms) >= least_ms}
