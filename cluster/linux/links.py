"""Tests of the links between nodes, from inside their networks.

A link is a pair of nodes (source, destination). Two things are sent over it, from a socket in the source's namespace:

- Datagrams, to a socket of ours in the destination's namespace. They show the direction of a cut, and they arrive even
  if the destination's server is dead or frozen.
- A connection attempt to the destination's server, which needs both directions. A refusal proves as much as a
  connection: the answer has come back. A frozen server also counts, because the kernel accepts for it.

A node that cannot share its sockets tries only the connection, by bash. So its link is not tested while the other
direction is cut.
"""

import asyncio
import os
import socket
import struct
import time
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, cast

import msgspec

from quorumquake.cluster.api import Link
from quorumquake.cluster.linux.machine import TIMED_OUT, Machine, SharesSockets
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.system.aio import all_of

CUT_S: Final = 0.3  # a link counts as cut if nothing arrives for this long; an open one takes less than 1 ms
OPEN_S: Final = 2.5  # for a link that should be open: TCP repeats a lost SYN after one second
REPEAT_S: Final = 0.05
DATAGRAMS: Final = 3
BATCH: Final = 40  # datagrams under way to one socket, whose buffer holds 200

ANSWERED: Final = ("connected", "refused")  # the results of a connection attempt that prove both directions
_DATAGRAM: Final = struct.Struct("!16sIIQ")  # the id of this test, the numbers of link and datagram, the time


class LinkResult(msgspec.Struct):
    """What arrived over a link.

    Attributes:
        sent: the number of datagrams sent.
        arrived: the number of different datagrams that arrived.
        duplicates: how many datagrams arrived again.
        fastest_ns: the shortest delay of a datagram; 0 if none arrived.
        slowest_ns: the longest delay of a datagram.
        overtaken: how many datagrams arrived after one that was sent later.
        connection: ``connected``, ``refused``, ``timeout`` or the name of another error; empty without an attempt.
    """

    sent: int = 0
    arrived: int = 0
    duplicates: int = 0
    fastest_ns: int = 0
    connection: str = ""
    slowest_ns: int = 0
    overtaken: int = 0

    @property
    def is_open(self) -> bool:
        """Whether anything arrived."""
        return self.arrived > 0 or self.answered

    @property
    def is_silent(self) -> bool:
        """Whether the link was tested, and nothing arrived."""
        return not self.arrived if self.sent else bool(self.connection) and not self.answered

    @property
    def answered(self) -> bool:
        """Whether the connection attempt was answered, so both directions work."""
        return self.connection in ANSWERED


def share_sockets(nodes: Iterable[Machine]) -> bool:
    """Whether datagrams can be sent between all these nodes."""
    return all(isinstance(node, SharesSockets) for node in nodes)


async def probe_links(
    nodes: Mapping[str, Machine], links: Collection[Link], cut: Collection[Link], cut_s: float = CUT_S
) -> dict[Link, LinkResult]:
    """Test all links at once.

    Args:
        nodes: the nodes by name.
        links: the links to test.
        cut: the links that should be cut. All others get more time and more datagrams.
        cut_s: how long to test the links that should be cut.

    Raises:
        EnvironmentFailure: a namespace is gone.
    """
    patience_s = {(a, b): cut_s if (a, b) in cut or (b, a) in cut else OPEN_S for a, b in links}
    if not share_sockets(nodes.values()):
        tested = [(a, b) for a, b in links if (a, b) in cut or (b, a) not in cut]
        found = await all_of(_connect_by_command(nodes[a], nodes[b], patience_s[a, b]) for a, b in tested)
        return {link: LinkResult() for link in links} | dict(zip(tested, found, strict=True))
    async with _sockets(nodes, links) as (datagrams, streams):
        attempts = [try_connection(streams[a, b], nodes[b], patience_s[a, b]) for a, b in links]
        open_links = {link for link in links if link not in cut}
        connections, _ = await asyncio.gather(
            asyncio.gather(*attempts), _send_datagrams(datagrams, links, open_links, cut_s)
        )
        for link, connection in zip(links, connections, strict=True):
            datagrams.results[link].connection = connection
        return datagrams.results


async def flood_links(
    nodes: Mapping[str, Machine], links: Sequence[Link], count: int, patience_s: float
) -> dict[Link, LinkResult]:
    """Send ``count`` datagrams over every link to measure loss; wait up to ``patience_s`` for late ones."""
    async with _sockets(nodes, links, connect=False) as (datagrams, _):
        links_to = group_by(links, lambda link: link[1])

        async def flood(those: list[Link]) -> None:
            queue = [link for _ in range(count) for link in those]
            for start in range(0, len(queue), BATCH):
                missing = datagrams.missing(those)
                for link in queue[start : start + BATCH]:
                    datagrams.send(link)
                await datagrams.wait(those, missing, patience_s / 50)

        await asyncio.gather(*map(flood, links_to.values()))
        await datagrams.wait(links, 0, patience_s)
        return datagrams.results


class _Datagrams:
    """Sends datagrams between sockets in several namespaces, and counts those that arrive."""

    def __init__(self, sockets: Mapping[str, socket.socket], links: Collection[Link]) -> None:
        self.results: dict[Link, LinkResult] = {link: LinkResult() for link in links}
        self._sockets = sockets
        self._addresses = {name: each.getsockname() for name, each in sockets.items()}
        self._links = list(links)
        self._numbers = {link: number for number, link in enumerate(links)}
        self._test_id = os.urandom(16)
        self._seen: set[tuple[int, int]] = set()
        self._latest = [0] * len(links)  # of each link, the highest number that has arrived
        self._arrival = asyncio.Event()

    def send(self, link: Link) -> None:
        """Send one datagram. It counts as sent even if the sender's own packet filter drops it."""
        source, destination = link
        result = self.results[link]
        datagram = _DATAGRAM.pack(self._test_id, self._numbers[link], result.sent, time.monotonic_ns())
        result.sent += 1
        with suppress(OSError):
            self._sockets[source].sendto(datagram, self._addresses[destination])

    def receive(self, name: str) -> None:
        """Read all datagrams that have arrived at a node."""
        while True:
            try:
                datagram = self._sockets[name].recv(256)
            except OSError:
                return
            if len(datagram) == _DATAGRAM.size and datagram.startswith(self._test_id):
                self._count(datagram)

    def _count(self, datagram: bytes) -> None:
        _, link, number, sent_ns = _DATAGRAM.unpack(datagram)
        result = self.results[self._links[link]]
        if (link, number) in self._seen:
            result.duplicates += 1
            return
        self._seen.add((link, number))
        delay = max(1, time.monotonic_ns() - sent_ns)
        result.fastest_ns = min(result.fastest_ns or delay, delay)
        result.slowest_ns = max(result.slowest_ns, delay)
        result.overtaken += number < self._latest[link]
        self._latest[link] = max(self._latest[link], number)
        result.arrived += 1
        self._arrival.set()

    def missing(self, links: Collection[Link]) -> int:
        """How many datagrams sent over these links have not arrived."""
        return sum(self.results[link].sent - self.results[link].arrived for link in links)

    async def wait(self, links: Collection[Link], missing: int, patience_s: float) -> None:
        """Wait until at most ``missing`` datagrams are missing, or none has arrived for ``patience_s``."""
        while self.missing(links) > missing:
            self._arrival.clear()
            try:
                async with asyncio.timeout(patience_s):
                    await self._arrival.wait()
            except TimeoutError:
                return


@asynccontextmanager
async def _sockets(
    nodes: Mapping[str, Machine], links: Collection[Link], *, connect: bool = True
) -> AsyncIterator[tuple[_Datagrams, dict[Link, socket.socket]]]:
    """Yield datagram sockets in the nodes of the links, and a stream socket by link; close all afterwards.

    Without ``connect`` there are no stream sockets.
    """
    names = sorted({name for link in links for name in link})
    outgoing = {name: [link for link in links if connect and link[0] == name] for name in names}
    opened: dict[str, list[socket.socket]] = {}
    loop = asyncio.get_running_loop()

    async def open_in(name: str) -> None:
        opened[name] = await cast("SharesSockets", nodes[name]).open_sockets(len(outgoing[name]))

    try:
        await all_of(map(open_in, names))
        datagrams = _Datagrams({name: sockets[0] for name, sockets in opened.items()}, links)
        for name, sockets in opened.items():
            loop.add_reader(sockets[0], datagrams.receive, name)
        yield datagrams, {link: opened[name][k] for name in names for k, link in enumerate(outgoing[name], start=1)}
    finally:
        for sockets in opened.values():
            loop.remove_reader(sockets[0])
            for each in sockets:
                each.close()


async def try_connection(stream: socket.socket, to: Machine, patience_s: float) -> str:
    """Connect a socket to the server of a node; return the result as ``LinkResult.connection`` has it."""
    try:
        async with asyncio.timeout(patience_s):
            await asyncio.get_running_loop().sock_connect(stream, (to.address, to.port))
    except ConnectionRefusedError:
        return "refused"
    except TimeoutError:
        return "timeout"
    except OSError as error:
        return type(error).__name__
    return "connected"


async def _connect_by_command(node: Machine, to: Machine, patience_s: float) -> LinkResult:
    connect = ["bash", "-c", ': <>"/dev/tcp/$0/$1"', to.address, str(to.port)]
    result = await node.run(["env", "LC_ALL=C", "timeout", f"{patience_s:g}", *connect])
    other = "refused" if "refused" in result.err else result.complaint
    return LinkResult(connection={0: "connected", TIMED_OUT: "timeout"}.get(result.status, other))


async def _send_datagrams(
    datagrams: _Datagrams, links: Collection[Link], open_links: Collection[Link], cut_s: float
) -> None:
    """Send some datagrams over each link, and more over those that should be open until one arrives."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    for _ in range(DATAGRAMS):
        for link in links:
            datagrams.send(link)
        await asyncio.sleep(REPEAT_S / 5)
    while True:
        passed = loop.time() - began
        silent = [link for link in open_links if not datagrams.results[link].arrived]
        if passed >= OPEN_S or (not silent and (len(open_links) == len(links) or passed >= cut_s)):
            return
        await asyncio.sleep(REPEAT_S)
        for link in silent:
            datagrams.send(link)
