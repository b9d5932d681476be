"""The requests of probes and backups: each has a number and a limit, and the program carries out many at once."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from operator import attrgetter
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.cluster.connections.tunnels import go_environment
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.line_process import Exited, LineProcess, NoReply, start_process
from quorumquake.harness.core.errors import EnvironmentFailure

_GRACE_S: Final = 60.0  # the program keeps each limit itself, unless it gets no processor


class NumberedCalls[R]:
    """The calls of one process. A request that is cancelled still runs to its end, so it releases its lock."""

    def __init__(self, name: str, process: LineProcess[R]) -> None:
        self._name = name
        self._process = process
        self._numbers = itertools.count(1)

    def send(self, **fields: Any) -> None:
        """Write one line that has no reply."""
        self._process.send(fields)

    async def ask(self, op: str, limit_s: float, **fields: Any) -> R:
        """Return the reply to a request. Raise an EnvironmentFailure if the program gives none."""
        number = next(self._numbers)
        request = {"id": number, "op": op, "limit_ms": max(1, round(limit_s * 1000)), **fields}
        try:
            return await self._process.ask(request, limit_s + _GRACE_S, number)
        except TimeoutError:
            raise EnvironmentFailure(f"{self._name} has not answered for {_GRACE_S:g} s") from None
        except Exited:
            raise EnvironmentFailure(f"{self._name} has ended: see the log of the clients") from None
        except NoReply as error:
            raise EnvironmentFailure(f"{self._name} has failed: {error}") from None


@contextlib.asynccontextmanager
async def numbered_calls[R](  # noqa: PLR0917 (all of different types)
    name: str, mode: str, reply_type: type[R], pd_addresses: Sequence[str], access: Access, log: BinaryIO | None
) -> AsyncIterator[NumberedCalls[R]]:
    """Run the Go program in a ``mode`` such as ``--stalls`` until the block ends. Its first line must be the set-up.

    The field ``id`` of a reply is the number of its request.
    """
    command = [str(await asyncio.to_thread(build_program)), mode, *access.words(), ",".join(pd_addresses)]
    decode = msgspec.json.Decoder(reply_type).decode
    try:
        process = await start_process(command, go_environment(pd_addresses[0]), log, decode, attrgetter("id"))
    except OSError as error:
        raise EnvironmentFailure(f"{name} cannot start: {error}") from None
    try:
        yield NumberedCalls(name, process)
    finally:
        await process.close()
