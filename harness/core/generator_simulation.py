"""Runs a generator without a cluster, to test it: the interpreter runs in virtual time with simulated clients."""

from collections.abc import Callable
from typing import Final

from quorumquake.harness.core.generators import Modified
from quorumquake.harness.core.interfaces import Client, Generator
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop

Completer = Callable[[Op], tuple[int, Op]]

_NO_DEADLINE: Final = 10**9 * SECOND


def perfect(op: Op) -> tuple[int, Op]:
    """Complete every operation with ``ok`` after one millisecond."""
    return MILLISECOND, op.replace(type=OK)


def simulate(
    generator: Generator,
    *,
    concurrency: int = 3,
    nemesis: bool = True,
    complete: Completer = perfect,
    seed: int = 1,
    max_ops: int = 10_000,
) -> list[Op]:
    """Return the history of a run with this generator.

    Args:
        generator: gives the operations; it cannot be used again.
        concurrency: the number of client threads.
        nemesis: whether there is a nemesis.
        complete: returns the duration of an operation in nanoseconds, and its completion.
        seed: the seed of the random numbers.
        max_ops: no more operations start after this many entries.

    Raises:
        RuntimeError: the generator waits although no operation is open, or uses a process that is not free.
    """
    loop = VirtualLoop()
    history: list[Op] = []
    client = _SimulatedClient(loop, complete)

    async def open_client(process: int) -> Client:
        del process
        return client

    def record(op: Op) -> Op:
        op.index = len(history)
        history.append(op.replace())
        return op

    loop.run_until_complete(
        interpret(
            clock=loop,
            generator=Modified(generator, lambda ctx: None if len(history) >= max_ops else generator.next(ctx)),
            open_client=open_client,
            nemesis=client if nemesis else None,
            concurrency=concurrency,
            record=record,
            streams=Streams(seed),
            deadline_ns=_NO_DEADLINE,
        )
    )
    return history


class _SimulatedClient:
    def __init__(self, loop: VirtualLoop, complete: Completer) -> None:
        self._loop = loop
        self._complete = complete

    async def invoke(self, op: Op) -> Op:
        took, completion = self._complete(op)
        await self._loop.sleep_until(self._loop.now() + took)
        return completion

    async def close(self) -> None:
        pass
