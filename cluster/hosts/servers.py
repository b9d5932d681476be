"""The servers of a cluster, with the ability ``Processes``. Each fault is measured before and after.

Servers that crash, or give up while they start, are started again, as systemd and Kubernetes do.
"""

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.connections.tunnels import knock
from quorumquake.cluster.hosts.exits import Events, ExitFinder, OrderedStops
from quorumquake.cluster.hosts.host import Host, Order, ServerProfile, ServerState, Status
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import WarningText
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.server_exits import KILLED, START_S, ServerExit
from quorumquake.harness.system.aio import shield, until

ANSWER_S: Final = 10.0  # for a started server to accept connections
RESTARTS_S: Final = 40.0  # the same if it gives up meanwhile; an operation of the nemesis may take 60 s
_PAUSE_S: Final = 0.1
_HOPELESS_STARTS: Final = 3  # of a server in a new cluster, if its log blames nothing outside

# A server with such an error will never start.
_MISCONFIGURED: Final = re.compile(
    r"(?:invalid|unknown|unrecognized|unexpected|parse|load)\b.{0,60}\b(?:config|flag|argument|option|toml)"
    r"|--config\b|\btoml: |^near line \d",
    re.IGNORECASE,
)

STATE_S: Final = 10.0  # for a server to reach the state that it should have
OTHERS_S: Final = 10.0  # for the other servers to get ready before one starts

# For each order the states in which it is given, and the state that follows.
_ORDERS: Final[Mapping[Order, tuple[tuple[Status, ...], Status]]] = frozendict({
    "start": (("dead",), "running"),
    "stop": (("running", "paused"), "dead"),
    "kill": (("running", "paused"), "dead"),
    "pause": (("running",), "paused"),
    "resume": (("paused",), "running"),
})


class Servers:
    """The servers by name. An unknown name raises a KeyError.

    Attributes:
        exits: finds those that end by themselves.
        in_doubt: those whose data may be damaged. Until they serve again, an open port is no proof of a start.
        held: those that stay down if they end by themselves.
        on_end: gets the number of each process that a fault has ended.
        diagnose: gets a server that did not start with a new cluster, and returns what is wrong with its configuration.
    """

    def __init__(self, hosts: Sequence[Host], profile: ServerProfile, events: Events | None) -> None:
        self._profile = profile
        self._stops = OrderedStops()
        self._servers = {host.name: Server(host, self._stops, profile) for host in hosts}
        self.exits = ExitFinder(events, self._stops, profile)
        self.in_doubt: set[str] = set()
        self.held: set[str] = set()
        self.on_end: Callable[[int], None] = lambda _: None
        self.diagnose: Callable[[str], Awaitable[str]] | None = None
        self._diagnosed: set[str] = set()

    def __getitem__(self, name: str) -> Server:
        return self._servers[name]

    def __delitem__(self, name: str) -> None:
        del self._servers[name]

    def __iter__(self) -> Iterator[Server]:
        return iter(list(self._servers.values()))

    def add(self, host: Host) -> None:
        """Add a node that joins the cluster."""
        self._servers[host.name] = Server(host, self._stops, self._profile)

    def of(self, role: str) -> list[Server]:
        """Return the servers with this role."""
        return [server for server in self if server.host.role == role]

    def name_at(self, address: str) -> str:
        """The name of the node at ``HOST:PORT``, or the address itself if there is none."""
        return next((server.name for server in self if server.host.address == address.rpartition(":")[0]), address)

    async def start_all(self, role: str) -> None:
        """Start all servers of a role, without waiting for their answers."""
        await asyncio.gather(*(server.order("start") for server in self.of(role)))

    async def kill(self, node: str) -> Evidence:
        """Send SIGKILL to the server; the evidence is verified if it is dead afterwards."""
        return await self._change(node, "kill")

    async def stop(self, node: str) -> Evidence:
        """Send SIGTERM, and wait. ``graceful`` in the evidence says whether the server ended by itself in time."""
        began = time.monotonic()
        evidence = await self._change(node, "stop")
        exit_code = (await self[node].state()).exit_code
        evidence.measured |= {
            "graceful": exit_code != KILLED,
            "exit_code": exit_code,
            "stopped_after_ms": round((time.monotonic() - began) * 1000),
        }
        return evidence

    async def start(self, node: str) -> Evidence:
        """Start the server from its disk, and wait until it accepts connections."""
        evidence = await self._change(node, "start")
        began = time.monotonic()
        answers = await self._wait_for_service(node)
        evidence.measured |= {"answers": answers, "answered_after_ms": round((time.monotonic() - began) * 1000)}
        # An answer is not required, because other faults may prevent it. But the server may have ended meanwhile.
        state = await self[node].state()
        runs = state.status == "running" and not self._is_damaged(node) and node not in self.in_doubt
        return Evidence(runs, {**evidence.measured, "after": _measured(state)})

    async def revive(self, node: str) -> None:
        """Restart a server that has exited by itself or keeps failing to start, and wait for it.

        Do nothing if a fault keeps the server down on purpose.
        """
        await self.watch()
        ended = node in self.exits.failing or (await self[node].state()).status == "dead"
        if ended and not self._stops.is_down(node):
            self.in_doubt.add(node)
            await self.start(node)

    def _may_fail(self, node: str) -> bool:
        return node in self.in_doubt or node in self.exits.failing

    def _failed_starts(self, node: str) -> int:
        return self.exits.failing[node].failed_starts if node in self.exits.failing else 0

    def _is_damaged(self, node: str) -> bool:
        return node in self.exits.failing and self.exits.failing[node].is_hopeless

    async def pause(self, node: str) -> Evidence:
        """Freeze the server; the evidence is verified if it is paused afterwards."""
        return await self._change(node, "pause")

    async def resume(self, node: str) -> Evidence:
        """Resume the frozen server; the evidence is verified if it runs afterwards."""
        return await self._change(node, "resume")

    async def _change(self, node: str, order: Order) -> Evidence:
        wanted = _ORDERS[order][1]
        before = await self[node].state()
        after = await self[node].order(order)
        if wanted == "dead" and before.pid:
            self.on_end(before.pid)
        return Evidence(after.status == wanted, {"before": _measured(before), "after": _measured(after)})

    async def watch(self) -> None:
        """Record which servers have exited and which accept connections; restart those that failed by themselves.

        Raises:
            EnvironmentFailure: the hosts do not answer.
        """
        await self.exits.look()
        await asyncio.gather(*(self._note_service(node) for node in self))
        given_up = self.exits.given_up() - self.held
        await asyncio.gather(*(node.start_again() for node in self if node.name in given_up))

    async def _note_service(self, node: Server) -> bool:
        if not self.exits.has_served(node.name) and await node.answers() and await self._is_up(node):
            self.exits.note_service(node.name)
            self.in_doubt.discard(node.name)
        return self.exits.has_served(node.name)

    async def _is_up(self, node: Server) -> bool:
        return not self._may_fail(node.name) or await self._profile.is_up(node.host.role, node.host_port)

    async def _wait_for_service(self, name: str) -> bool:
        """Wait until a server that was just started accepts connections; return whether it does in time.

        A server whose start fails is restarted and gets more time, unless it keeps failing because of damaged files.
        """
        node = self[name]
        began = time.monotonic()
        await self.watch()  # it may have served before this start
        failed_before = self._failed_starts(name)
        while not await self._note_service(node):
            if self._is_damaged(name) and self._failed_starts(name) >= failed_before + 2:
                return False
            passed = time.monotonic() - began
            if passed > (RESTARTS_S if self._may_fail(name) else ANSWER_S):
                return False
            if (await node.state()).status == "dead":
                await self.watch()
            await asyncio.sleep(_PAUSE_S)
        return True

    async def check(self, report: Callable[[str], None]) -> None:
        """While the cluster starts, restart the servers that gave up, and pass a sentence about each to ``report``.

        Raises:
            EnvironmentFailure: a server cannot start, or it has ended after it had served. The message contains the
                lines of its log that say why.
        """
        before = {name: entry.failed_starts for name, entry in self.exits.failing.items()}
        await self.watch()
        for each in self.exits.found(0):
            if each.restarted is not None:
                continue
            if each.out_of_memory:
                raise EnvironmentFailure(
                    f"the kernel killed {each.node} for lack of memory: free some, or start fewer nodes"
                )
            lines = "\n".join(each.lines)
            if each.failed_starts and (cause := _misconfiguration(each) or await self._diagnose_once(each.node)):
                raise EnvironmentFailure(f"{each.node} refuses its configuration: {cause}")
            if not each.failed_starts or (each.is_hopeless and each.failed_starts >= _HOPELESS_STARTS):
                raise EnvironmentFailure(f"{each.node} ended with exit code {each.exit_code}; its last lines:\n{lines}")
            if time.time_ns() - each.time > START_S * SECOND:
                failed = f"failed starts: {each.failed_starts}, last exit code: {each.exit_code}"
                raise EnvironmentFailure(
                    f"{each.node} did not start within {START_S} s ({failed}); its last lines:\n{lines}"
                )
            if before.get(each.node, 0) < each.failed_starts:
                problem = f"{each.node} gave up while it started (exit code {each.exit_code})"
                report(WarningText(f"warning: {problem}: starting it again"))

    async def _diagnose_once(self, node: str) -> str:
        is_new = node not in self._diagnosed
        self._diagnosed.add(node)
        return await self.diagnose(node) if is_new and self.diagnose else ""


def _measured(state: ServerState) -> dict[str, object]:
    return {"state": state.status, "pid": state.pid}


def _misconfiguration(each: ServerExit) -> str:
    """Return the log line of an exited server that blames its configuration; empty if there is none."""
    lines = (each.cause_line, *each.lines[:1], *each.lines[-1:])
    return next((line for line in lines if _MISCONFIGURED.search(line[:300])), "")


class Server:
    """Controls the server of one host: one order at a time, each noted before it is given, and awaited."""

    def __init__(self, host: Host, stops: OrderedStops, profile: ServerProfile) -> None:
        self.host = host
        self.name = host.name
        self._stops = stops
        self._profile = profile
        self._one_call = asyncio.Lock()

    @property
    def host_port(self) -> str:
        """The ``HOST:PORT`` at which the server listens now."""
        return f"{self.host.address}:{self.host.port}"

    async def order(self, order: Order) -> ServerState:
        """Start, stop, kill, pause or resume the server, as ``order`` says; wait for the new state and return it.

        After a timeout, return the last state seen. It is harmless if the server is in the wanted state already. A
        start first waits until the other servers are ready for it.
        """
        await self._profile.before_order(self.name, order)
        if order == "start":
            await until(lambda: self._profile.may_start(self.host.role), bool, OTHERS_S, 0.1, last_try=False)
        await self.alone(lambda: self._give(order))
        final = (_ORDERS[order][1], "dead", "gone")  # a dead server stays dead: it may have given up its start already
        return await until(self.state, lambda state: state.status in final, STATE_S, 0.02)

    async def _give(self, order: Order) -> None:
        """Make the host start, stop, kill, pause or resume the server, if its current state needs that.

        First record whether an exit of the server is now expected. Both steps need the same exclusive use of the host,
        because an earlier call may still be stopping or starting the server.
        """
        given_in, follows = _ORDERS[order]
        if order == "start":
            self._stops.end(self.name)
        elif follows == "dead":
            self._stops.begin(self.name)
        if (await self.host.state()).status in given_in:
            await self.host.order(order)

    async def start_again(self) -> None:
        """Restart a server that crashed or failed to start.

        Do nothing if a fault keeps it down on purpose, or the other servers are not ready for it.
        """

        async def start() -> None:
            if not self._stops.is_down(self.name):
                await self._give("start")

        if await self._profile.may_start(self.host.role):
            with contextlib.suppress(EnvironmentFailure):  # the server stays down, and the run reports that
                await self.alone(start)

    async def state(self) -> ServerState:
        """Ask for the server's state."""
        return await self.alone(self.host.state)

    async def answers(self) -> bool:
        """Whether the server accepts a connection."""
        try:
            async with asyncio.timeout(1.0):
                return await knock(self.host.address, self.host.port)
        except TimeoutError:
            return False

    async def alone[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run ``work`` while no other call uses the host, and return its result.

        A node completes an order even if its caller is cancelled. The next call waits for that; otherwise a slow stop
        could end a server that the healing has found running.
        """
        await self._one_call.acquire()
        call = asyncio.ensure_future(work())
        call.add_done_callback(self._call_ended)
        return await shield(call)

    def _call_ended(self, call: asyncio.Future[Any]) -> None:
        self._one_call.release()
        if not call.cancelled():
            call.exception()  # marks the error as seen, because a cancelled caller does not look at it
