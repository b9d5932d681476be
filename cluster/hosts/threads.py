"""The ability ``Threads`` for servers that are processes of this machine."""

import asyncio
import random
import re
import threading
from collections import Counter, defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.inside_stores import SLOW_THREADS
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.linux.process import CAP_SYS_PTRACE, has_capabilities
from quorumquake.cluster.linux.thread_stall import busy_thread, hold_threads, stall_thread, threads_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE

_FIRST_STALL_S: Final = 15.0
_RETRY_S: Final = 0.5
_SHORTEST_S: Final = 0.001


def why_no_slow_threads() -> str:
    """Return why this process cannot stop the threads of others; empty if it can."""
    return "" if has_capabilities(CAP_SYS_PTRACE) else "slow threads need root on Linux"


class ServerThreads:
    """Implements ``cluster.api.inside_stores.Threads``, unless ``why_not`` has a reason against that."""

    def __init__(self, servers: Servers, why_not: str = "") -> None:
        self._servers = servers
        self._why_not = why_not
        self._stalls: dict[str, _Stalls] = {}
        self._tracing: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    def offered(self) -> dict[str, Capability]:
        """Return whether this process may stop the threads of the servers."""
        return {SLOW_THREADS: Capability.unless(self._why_not or why_no_slow_threads())}

    async def slow_threads(self, node: str, pools: Sequence[str], stall_ms: int, stalls: str = "uniform") -> Evidence:
        """Begin or end the stalls of a server's threads. The evidence counts them by the names of the threads."""
        measured = await self._stalls.pop(node).end() if node in self._stalls else {}
        if not pools:
            return Evidence(verified=True, measured=measured)
        kind = {"uniform": _Stalls, "logarithmic": _LogarithmicStalls, "hold": _Hold}[stalls]
        begun = self._stalls[node] = kind(self._servers[node], self._tracing[node], pools, stall_ms / 1000)
        try:
            await asyncio.wait_for(begun.has_begun.wait(), _FIRST_STALL_S)
        except TimeoutError:
            raise EnvironmentFailure(f"no thread of {node} could be stopped") from None
        return Evidence(verified=True, measured={"stalls": dict(begun.counts)})

    def untraced(self, node: str) -> asyncio.Lock:
        """Return the lock whose holder may trace a server's threads, because a thread can have only one tracer."""
        return self._tracing[node]


class _Stalls:
    """Stops one thread of a server after the other, for about half of the time. It follows a restarted server."""

    def __init__(self, server: Server, tracing: asyncio.Lock, pools: Sequence[str], longest_s: float) -> None:
        self.counts: Counter[str] = Counter()
        self.has_begun = asyncio.Event()
        self._server = server
        self._tracing = tracing
        self._patterns = pools
        self._longest_s = longest_s
        self._enough = threading.Event()
        self._pid = 0
        self._names: dict[int, str] = {}
        self._task = asyncio.create_task(self._run())

    async def end(self) -> dict[str, object]:
        """Let all threads go on, and return the measurements."""
        self._enough.set()
        try:
            await self._task
        except EnvironmentFailure as failure:
            return {"stalls": dict(self.counts), ERROR_IN_FORCE: str(failure)}
        return {"stalls": dict(self.counts)}

    async def _run(self) -> None:
        call = asyncio.get_running_loop().run_in_executor
        with ThreadPoolExecutor(1) as worker:  # the calls of Docker need the loop's few threads
            while not self._enough.is_set():
                if not self._names:
                    self._pid = (await self._server.state()).pid
                    self._names = await call(worker, threads_of, self._pid)
                async with self._tracing:
                    name = await call(worker, self._stall_one) if self._names else ""
                if name:
                    self.counts[name] += 1
                    self.has_begun.set()
                else:
                    self._names = {}
                await call(worker, self._enough.wait, self._draw_s() if name else _RETRY_S)

    def _draw_s(self) -> float:
        return random.uniform(0, self._longest_s)

    def _stall_one(self) -> str:
        """Stall a thread of a random pool, or any thread if the server has none of the pools.

        Return the thread's name, or an empty string if the thread could not be stopped.
        """
        pools = [[tid for tid, name in self._names.items() if re.match(each, name)] for each in self._patterns]
        if not any(pools):
            self._names = threads_of(self._pid) or self._names  # a server that starts may get them yet
        tid = busy_thread(self._pid, random.choice([each for each in pools if each] or [list(self._names)]))
        has_stood = stall_thread(self._pid, tid, self._draw_s(), self._enough)
        return self._names[tid] if has_stood else ""


class _LogarithmicStalls(_Stalls):
    """Has as many stalls of about 1 ms as of about 1 s, because the window of a race is unknown."""

    def _draw_s(self) -> float:
        return _SHORTEST_S * (self._longest_s / _SHORTEST_S) ** random.random()


class _Hold(_Stalls):
    """Stops all threads of the pools until the end, or until the server ends. It leaves a restarted server alone."""

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()

        def note(held: Sequence[int]) -> None:
            self.counts.update(self._names[tid] for tid in held)
            loop.call_soon_threadsafe(self.has_begun.set)

        with ThreadPoolExecutor(1) as worker:
            while not self._enough.is_set() and not self.counts:
                pid = (await self._server.state()).pid
                self._names = await loop.run_in_executor(worker, threads_of, pid)
                pool = [tid for tid, name in self._names.items() if re.match("|".join(self._patterns), name)]
                async with self._tracing:
                    await loop.run_in_executor(worker, hold_threads, pid, pool, self._enough, note)
                await loop.run_in_executor(worker, self._enough.wait, _RETRY_S)
