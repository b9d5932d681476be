"""Delays the packets that arrive at one node, by rules in its own network and by ``delay_program``.

The rules are in the table ``mangle``, so a packet meets the cuts of ``netfilter.py`` after its delay. Packets wait at
their destination: at their source they would count against the sender's buffer, and TCP would hold back the next ones.
Without the program the rules have no effect, so a harness that is killed leaves no delay.
"""

import asyncio
import contextlib
import importlib.resources
import os
import re
from collections.abc import Mapping
from typing import Final

from quorumquake.cluster.linux.machine import COMMAND_S, Machine, SharesSockets, run_checked
from quorumquake.cluster.linux.process import base_python
from quorumquake.harness.core.errors import EnvironmentFailure

CHAIN: Final = "QUORUMQUAKE-DELAY"
PROGRAM: Final = "quorumquake-delay"  # in the command line of the process
OTHERS: Final = ""  # stands for all addresses without a rule of their own

Table = Mapping[str, int]  # the delay in milliseconds by the address of the source

_SOURCE: Final = importlib.resources.files("quorumquake.cluster.linux").joinpath("delay_program.py").read_text()
_JUMP: Final = f"INPUT ! -i lo -j {CHAIN}"
_RULE: Final = re.compile(rf"^-A {CHAIN} (?:-s ([\d.]+)/32 )?-j (?:RETURN|NFQUEUE --queue-num (\d+))", re.MULTILINE)


async def read_table(node: Machine) -> dict[str, int] | None:
    """Return the delays in a node's iptables rules, in ms by source; None if our iptables chain is absent.

    Raises EnvironmentFailure.
    """
    saved = await run_checked(node, ["iptables-save"])  # of the tables that exist: it needs no module
    return {source: int(ms or 0) for source, ms in _RULE.findall(saved)} if f":{CHAIN} " in saved else None


async def write_table(node: Machine, table: Table) -> None:
    """Replace the iptables rules that delay a node's incoming packets, in one step. Raises EnvironmentFailure.

    ``table`` has the delays in ms by source address. An empty table removes our chain.
    """
    current = await read_table(node)
    if current == (table or None):
        return
    lines = [f":{CHAIN} - [0:0]"]  # creates the chain, or empties it
    for source, ms in sorted(table.items(), key=lambda rule: rule[0] == OTHERS):
        target = f"NFQUEUE --queue-num {ms} --queue-bypass" if ms else "RETURN"
        lines.append(f"-A {CHAIN} {f'-s {source}/32 ' if source else ''}-j {target}")
    if not table:
        lines += [f"-D {_JUMP}", f"-X {CHAIN}"]
    elif current is None:
        lines.append(f"-A {_JUMP}")
    changes = "\n".join(["*mangle", *lines, "COMMIT", ""])
    await run_checked(node, ["iptables-restore", "--noflush", "--wait", "3"], changes)
    if await read_table(node) != (table or None):
        raise EnvironmentFailure(f"the packet filter of {node.name} does not contain the delays that were written")


class DelayProcess:
    """The program on one node. It starts when it is first needed, and again if it ends: helper containers do.

    Attributes:
        failure: why the delay has ended although it was wanted; empty if it has not.
    """

    def __init__(self, node: SharesSockets) -> None:
        self._node = node
        self._queues: dict[int, None] = {}
        self._answers: asyncio.Queue[bytes] = asyncio.Queue()
        self._orders: asyncio.StreamWriter | None = None
        self._watcher: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()
        self.failure = ""

    async def serve(self, delays_ms: Mapping[str, int]) -> None:
        """Make the node's packet-delaying process also serve a netfilter queue for each nonzero delay in ``delays_ms``.

        Raises EnvironmentFailure.
        """
        async with self._lock:
            await self._serve([ms for ms in delays_ms.values() if ms])

    async def _serve(self, queues: list[int]) -> None:
        try:
            async with asyncio.timeout(4 * COMMAND_S):
                for number in queues:
                    if number not in self._queues:
                        await self._bind(number)
        except OSError as error:  # also the timeout
            reason = error.strerror or "its program does not answer"
            raise EnvironmentFailure(f"{self._node.name} cannot delay packets: {reason}") from None

    async def _bind(self, number: int) -> None:
        orders = self._orders or await self._start()
        orders.write(b"%d\n" % number)
        self._queues[number] = None  # also if the caller is cancelled now: a queue can be bound only once
        if error := int(await self._answers.get()):
            del self._queues[number]
            raise OSError(error, os.strerror(error))

    async def _start(self) -> asyncio.StreamWriter:
        node = self._node
        loop = asyncio.get_running_loop()
        unused, listener = await node.open_sockets(1)
        with unused, listener:
            listener.listen()
            port = str(listener.getsockname()[1])
            await run_checked(node, [base_python(), "-I", "-S", "-", PROGRAM, node.address, port], _SOURCE)
            connection, _ = await loop.sock_accept(listener)
        answers, self._orders = await asyncio.open_connection(sock=connection)
        self._answers = asyncio.Queue()
        self._watcher = loop.create_task(self._watch(answers, self._orders))
        return self._orders

    async def _watch(self, answers: asyncio.StreamReader, orders: asyncio.StreamWriter) -> None:
        """Queue the reply lines of the packet-delaying process until it exits, then start a new process.

        If that start fails, record the reason in ``failure``.
        """
        with contextlib.closing(orders), contextlib.suppress(OSError):
            while line := await answers.readline():
                self._answers.put_nowait(line)
        async with self._lock:
            queues = list(self._queues)
            self._queues = {}
            self._orders = None
            try:
                await self._serve(queues)
            except EnvironmentFailure as failure:
                self.failure = f"the delay at {self._node.name} ended: {failure}"

    async def close(self) -> None:
        """End the process that delays the node's packets. The kernel drops the packets that it still holds."""
        while (watcher := self._watcher) is not None:
            self._watcher = None
            watcher.cancel()
            await asyncio.wait([watcher])
        if self._orders is not None:
            self._orders.close()
        self._queues = {}
        self._orders = None
