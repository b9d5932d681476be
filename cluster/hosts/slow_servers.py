"""The abilities ``Syncs`` and ``CpuShares`` for servers that are processes of this machine."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any, Final, NamedTuple, Protocol

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.slow_stores import DELAY_SYNCS, LIMIT_CPU
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.linux.cpu_limit import CpuLimit, why_no_cpu_limit
from quorumquake.cluster.linux.process import is_ending
from quorumquake.cluster.linux.sync_delay import SyncDelay, why_no_sync_delay
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from quorumquake.harness.system.aio import until

_PROOF_S: Final = 10.0  # for the server to sync, or to use up its share
_PROOF_PAUSE_S: Final = 0.05
_FOLLOW_S: Final = 0.25


class Brake(Protocol):
    """Slows one process down by an amount; 0 means not at all. Its methods block, and raise EnvironmentFailure."""

    def set(self, amount: int, /) -> None:
        """Put this amount in force. Harmless if it is."""
        ...

    def get(self) -> int:
        """Return the amount that is in force, also if another process has set it."""
        ...

    def begin_measuring(self) -> None:
        """Let ``measure`` count from now on."""
        ...

    def measure(self, amount: int, /) -> Evidence:
        """Return whether the process was slowed down by this amount."""
        ...


class _Sort(NamedTuple):
    brake_of: Callable[[int], Brake]
    why_not: Callable[[], str]
    unit: str  # the name of the amount in the evidence
    residue: str


_SORTS: Final = frozendict({
    DELAY_SYNCS: _Sort(SyncDelay, why_no_sync_delay, "delay_ms", "each sync of {node} takes {amount} ms longer"),
    LIMIT_CPU: _Sort(CpuLimit, why_no_cpu_limit, "percent", "{node} gets only {amount} % of a core"),
})


class SlowServers:
    """Implements ``Syncs`` and ``CpuShares`` of ``cluster.api.slow_stores``, unless ``why_not`` has a reason."""

    def __init__(self, servers: Servers, why_not: str = "") -> None:
        self._servers = servers
        self._why_not = why_not
        self._slowdowns: dict[tuple[str, str], _Slowdown] = {}  # by sort and node

    def offered(self) -> dict[str, Capability]:
        """Return in which ways this process may slow the servers down."""
        return {name: Capability.unless(self._why_not or sort.why_not()) for name, sort in _SORTS.items()}

    async def delay_syncs(self, node: str, delay_ms: int) -> Evidence:
        """Delay each sync of a server; verified by timing the delay of its own syncs."""
        return await self._change(DELAY_SYNCS, node, delay_ms, _PROOF_S + delay_ms / 1000)

    async def limit_cpu(self, node: str, percent: int) -> Evidence:
        """Limit the CPU time of a server; verified when the kernel has held it back."""
        return await self._change(LIMIT_CPU, node, percent, _PROOF_S)

    async def _change(self, name: str, node: str, amount: int, proof_s: float) -> Evidence:
        sort = _SORTS[name]
        measured = await self._slowdowns.pop((name, node)).end() if (name, node) in self._slowdowns else {}
        if amount:
            begun = self._slowdowns[name, node] = _Slowdown(self._servers[node], sort.brake_of, amount)
            proof = await until(begun.measure, lambda found: found.verified, proof_s, _PROOF_PAUSE_S)
            return Evidence(proof.verified, {sort.unit: amount, **proof.measured})
        left = await self._in_force(sort, node, removes=True)
        return Evidence(not left, {sort.unit: left, **measured})

    async def _in_force(self, sort: _Sort, node: str, *, removes: bool = False) -> int:
        """Return the amount that a server has, after removing it if that is asked for. A dead one has none."""
        pid = (await self._servers[node].state()).pid

        def look() -> int:
            brake = sort.brake_of(pid)
            if removes:
                brake.set(0)
            return brake.get()

        try:
            return await asyncio.to_thread(look) if pid else 0
        except EnvironmentFailure:
            if is_ending(pid):
                return 0
            raise

    def unstarved(self, node: str) -> contextlib.AbstractAsyncContextManager[None]:
        """Suspend the limit on a server's CPU while the block runs: a thread that may not run cannot be traced."""
        slowdown = self._slowdowns.get((LIMIT_CPU, node))
        return slowdown.suspended() if slowdown else contextlib.nullcontext()

    async def residue(self) -> list[str]:
        """Return one sentence for each of these faults that is in force, also for those of another process."""
        return [sort.residue.format(node=node, amount=amount) for sort, node, amount in await self._find_all()]

    async def clear(self) -> list[str]:
        """Remove all these faults; return one sentence for each failure."""
        failures = []
        for sort, node, _ in await self._find_all():
            try:
                await self._in_force(sort, node, removes=True)
            except EnvironmentFailure as failure:
                failures.append(f"{node}: {failure}")
        return failures

    async def _find_all(self) -> list[tuple[_Sort, str, int]]:
        found = []
        for sort in (each for each in _SORTS.values() if not self._why_not and not each.why_not()):
            for server in self._servers:
                with contextlib.suppress(EnvironmentFailure):  # such a server cannot have got the fault either
                    if amount := await self._in_force(sort, server.name):
                        found.append((sort, server.name, amount))
        return found


class _Slowdown:
    """Keeps a brake on the current process of a server.

    A new process gets it when it accepts connections. Earlier, TiKV would size its pools by a limit on its CPU.
    """

    def __init__(self, server: Server, brake_of: Callable[[int], Brake], amount: int) -> None:
        self._server = server
        self._brake_of = brake_of
        self._amount = amount
        self._pid = 0
        self._brake: Brake | None = None
        self._processes = 0
        self._failure: EnvironmentFailure | None = None
        self._one_change = asyncio.Lock()
        self._enough = asyncio.Event()
        self._task = asyncio.create_task(self._follow())

    async def measure(self) -> Evidence:
        """Return what the brake has done to the current process. Raises EnvironmentFailure if it cannot be set."""
        if self._failure:
            raise self._failure
        with contextlib.suppress(EnvironmentFailure):  # the process has just ended
            if self._brake:
                return await asyncio.to_thread(self._brake.measure, self._amount)
        return Evidence(verified=False, measured={"state": "not serving"})

    async def end(self) -> dict[str, Any]:
        """Stop following the server, and return the measurements of its last process. The brake stays."""
        self._enough.set()
        await self._task
        async with self._one_change:
            pass  # a suspension must not set the brake again after its removal
        if self._failure:
            return {ERROR_IN_FORCE: str(self._failure)}
        restarts = {"restarts": self._processes - 1} if self._processes > 1 else {}
        return (await self.measure()).measured | restarts

    @contextlib.asynccontextmanager
    async def suspended(self) -> AsyncIterator[None]:
        async with self._one_change:
            await self._try_to_set(0)
            yield
            if not self._enough.is_set():
                await self._try_to_set(self._amount)

    async def _try_to_set(self, amount: int) -> None:
        with contextlib.suppress(EnvironmentFailure):
            if self._brake:
                await asyncio.to_thread(self._brake.set, amount)

    async def _follow(self) -> None:
        while not self._enough.is_set():
            try:
                await self._renew()
            except EnvironmentFailure as failure:
                if not self._pid or not is_ending(self._pid):
                    self._failure = EnvironmentFailure(f"{self._server.name}: {failure}")
                    return
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._enough.wait(), _FOLLOW_S)

    async def _renew(self) -> None:
        if self._pid and is_ending(self._pid):
            await self._try_to_set(0)  # a process needs CPU time even to die
            self._pid, self._brake = 0, None
        if self._brake:
            async with self._one_change:
                await asyncio.to_thread(self._brake.set, self._amount)
        elif (pid := (await self._server.state()).pid) and await self._server.answers():
            self._pid = pid
            async with self._one_change:
                self._brake = await asyncio.to_thread(self._first_brake, pid)
            self._processes += 1

    def _first_brake(self, pid: int) -> Brake:
        brake = self._brake_of(pid)
        brake.set(self._amount)
        brake.begin_measuring()
        return brake
