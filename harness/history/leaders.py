"""Records during a run which nodes lead, in ``leaders.jsonl`` next to the history.

It asks once per second and changes nothing, so a simulated run has the same history with and without it. No verdict
depends on these records. If they have a gap, the results have a warning.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.api import Faults
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.time import SECOND, Clock

EVERY_NS: Final = SECOND


class LeaderChange(msgspec.Struct, frozen=True):
    """A line of ``leaders.jsonl``: another node leads than one second before.

    Attributes:
        time: when this was observed, in nanoseconds since the start of the run.
        what: ``pd`` or ``region ID``.
        node: the new leader; None if there is none.
    """

    time: int
    what: str
    node: str | None


def changes(before: Mapping[str, str], now: Mapping[str, str], time: int) -> list[LeaderChange]:
    """Return the differences between two observations, in a fixed order."""
    names = dict.fromkeys([*now, *before])
    return [LeaderChange(time, name, now.get(name)) for name in names if before.get(name) != now.get(name)]


@contextlib.asynccontextmanager
async def watching_leaders(
    faults: Faults, clock: Clock, path: Path, warn: Callable[[str], None]
) -> AsyncIterator[None]:
    """Append the first leaders and all later changes to ``path`` while the block runs.

    Args:
        faults: those of the cluster, which know the leaders.
        clock: the clock of the run.
        path: the file.
        warn: receives a sentence about the first error, if there is one.
    """
    import asyncio  # noqa: PLC0415 (slow, and a check only needs the records)

    task = asyncio.get_running_loop().create_task(_watch(faults, clock, path, warn), name="leader watch")
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def _watch(faults: Faults, clock: Clock, path: Path, warn: Callable[[str], None]) -> None:
    known: dict[str, str] = {}
    failed = False
    while True:
        try:
            await faults.look()
            now = dict(faults.leaders())
            if found := changes(known, now, clock.now()):
                with path.open("ab") as file:
                    file.write(b"".join(msgspec.json.encode(change) + b"\n" for change in found))
            known = now
        except Exception as error:  # noqa: BLE001 (the run goes on, and the next second may be better)
            if not failed:
                warn(f"{path.name} has a gap at {clock.now() / SECOND:.1f} s: {describe(error)[0]}")
            failed = True
        await clock.sleep_until(clock.now() + EVERY_NS)
