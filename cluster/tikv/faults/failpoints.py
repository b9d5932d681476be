"""Sets and removes the failpoints of stores through their status ports, and reads in their logs which ones fired."""

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import httpx

from quorumquake.cluster.api import SET_FAILPOINTS, Capability, Evidence
from quorumquake.cluster.api.faults import Failpoint
from quorumquake.cluster.connections.tunnels import knock
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.setup.layout import KV_STATUS_PORT
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import NO_EFFECT
from quorumquake.harness.history.server_exits import FAILPOINT_MARK, failpoint_message
from quorumquake.harness.system.aio import all_of, until

ANSWER_S: Final = 10.0  # one thread serves the status port, and also the metrics
OPEN_S: Final = 5.0  # a store opens that port only after it has registered with PD
RESTART_S: Final = 10.0  # for the watch of exits to start a store that has panicked
_LISTED: Final = re.compile(r"^([^=\n]+)=(.*)$", re.MULTILINE)

ReadLog = Callable[[str, int], Awaitable[bytes]]  # what a node has logged since a time, in ns since 1970


def actions_of(point: Failpoint, node: str) -> str:
    """Return the action string that configures a failpoint, in the syntax of the Rust crate ``fail``.

    The crate takes the first action that is not used up. A delay logs nothing, so the first pass is always delayed, and
    the second one logs a message.
    """
    message = failpoint_message(point.action, point.name, node)
    if point.action == "panic":
        return f"{point.percent}%1*panic({message})"
    action = f"sleep({point.sleep_ms})" if point.action == "sleep" else point.action
    return f"1*{action}->1*print({message})->{point.percent}%{action}"


class StoreFailpoints:
    """Implements ``cluster.api.faults.Failpoints``. A store forgets its failpoints when it ends."""

    def __init__(self, servers: Servers, read_log: ReadLog, port: int = KV_STATUS_PORT) -> None:
        self._servers = servers
        self._read_log = read_log
        self._port = port
        self._since: dict[object, int] = {}  # when the points of each fault in force were set

    def offered(self) -> dict[str, Capability]:
        """Return the capability as available: only a running store can say whether its build has failpoints."""
        return {SET_FAILPOINTS: Capability(available=True)}

    async def require(self, image: str) -> None:
        """Raise an EnvironmentFailure unless all stores were built with failpoints."""
        for server in self._servers.of("tikv"):
            await until(partial(self._listens, server.name), bool, OPEN_S)
            if await self._list(server.name) is None:
                raise EnvironmentFailure(
                    f"{image} has no failpoints: for --nemesis failpoints, build TiKV with `make fail_release`, "
                    "and name its image with --kv-image"
                )

    async def exist(self) -> bool:
        """Return whether the first store shows that it was built with failpoints."""
        with contextlib.suppress(EnvironmentFailure):
            return await self._list(self._servers.of("tikv")[0].name) is not None
        return False

    async def set_failpoints(self, nodes: Sequence[str], points: Sequence[Failpoint], *, on: bool) -> Evidence:
        """Set the points on all stores that answer, or remove them from all and report which ones fired.

        Raises:
            EnvironmentFailure: no store took them, or one may still have them.
        """
        key = (*nodes, *points)
        if on:
            self._since[key] = time.time_ns()
            errors = await asyncio.gather(*(self._set(node, points) for node in nodes))
            if all(errors):
                raise EnvironmentFailure("; ".join(errors))
            return Evidence(True, {"set_on": [node for node, error in zip(nodes, errors, strict=True) if not error]})
        await all_of(self._remove(node, {actions_of(point, node) for point in points}.__contains__) for node in nodes)
        if key not in self._since:  # another process has set them
            return Evidence(verified=True)
        if any(point.action == "panic" for point in points):  # the next fault expects a store that runs
            await all_of(until(self._servers[node].state, lambda it: it.status != "dead", RESTART_S) for node in nodes)
        fired = {node: names for node in nodes if (names := await self._find_fired(node, points, self._since[key]))}
        self._since.pop(key, None)
        return Evidence(True, {"fired": fired} if fired else {NO_EFFECT: "no log shows that a failpoint fired"})

    async def residue(self) -> list[str]:
        """Return a sentence for each failpoint that a run has left set. Skip stores that do not answer."""
        found: list[str] = []
        for server in self._servers.of("tikv"):
            with contextlib.suppress(EnvironmentFailure):
                listed = (await self._list(server.name) or {}).items()
                found += [f"{server.name} has the failpoint {name}" for name, it in listed if FAILPOINT_MARK in it]
        return found

    async def clear(self) -> list[str]:
        """Remove the points of all runs, but none that the user has set; return a sentence for each failure."""
        failures: list[str] = []
        for server in self._servers.of("tikv"):
            try:
                await self._remove(server.name, lambda actions: FAILPOINT_MARK in actions)
            except EnvironmentFailure as failure:
                failures.append(str(failure))
        return failures

    async def _set(self, node: str, points: Sequence[Failpoint]) -> str:
        """Set failpoints on a store; return why it accepted none, or an empty text if it accepted some."""
        for number, point in enumerate(points):
            try:
                if await self._request(node, "PUT", point.name, actions_of(point, node)) is None:
                    return f"{node} has no failpoints"
            except EnvironmentFailure as failure:
                return "" if number else str(failure)  # an earlier point may have ended it already
        return ""

    async def _remove(self, node: str, matches: Callable[[str], bool]) -> None:
        """Remove the failpoints of a store whose current actions satisfy ``matches``.

        Another fault may have replaced the actions of a point since it was set.
        """
        for name, actions in (await self._list(node) or {}).items():
            if matches(actions):
                await self._request(node, "DELETE", name)

    async def _find_fired(self, node: str, points: Sequence[Failpoint], since_ns: int) -> list[str]:
        log = await self._read_log(node, since_ns)
        return [point.name for point in points if failpoint_message(point.action, point.name, node).encode() in log]

    async def _list(self, node: str) -> dict[str, str] | None:
        """Return a store's failpoint actions by name; None if it is gone, dead, starting, or built without them."""
        if all(server.name != node for server in self._servers):
            return None
        status = (await self._servers[node].state()).status
        if status == "paused":
            raise EnvironmentFailure(f"{node} is paused, so its failpoints cannot be changed")
        text = await self._request(node, "GET") if status == "running" and await self._listens(node) else None
        return None if text is None else dict(_LISTED.findall(text))

    async def _listens(self, node: str) -> bool:
        try:
            return await asyncio.wait_for(knock(self._servers[node].host.address, self._port), ANSWER_S)
        except TimeoutError:
            raise EnvironmentFailure(f"the status port of {node} does not answer") from None

    async def _request(self, node: str, method: str, name: str = "", body: str = "") -> str | None:
        """Send an HTTP request to ``/fail/NAME`` on a store; return the response text, or None for a 404."""
        url = PLAIN.url(f"{self._servers[node].host.address}:{self._port}", f"/fail/{name}")
        try:
            async with PLAIN.http_client(ANSWER_S) as client:
                answer = await client.request(method, url, content=body)
            return None if answer.status_code == httpx.codes.NOT_FOUND else answer.raise_for_status().text
        except httpx.HTTPError as error:
            raise EnvironmentFailure(f"cannot reach the failpoints of {node}: {type(error).__name__}") from None
