"""Records during a run what the servers reach, in ``reach.json`` next to the history."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Protocol

import msgspec

from quorumquake.harness.core.errors import UsageError, describe
from quorumquake.harness.core.reach import ELECTIONS, MERGES, SPLITS, Reach
from quorumquake.harness.history.leaders import LeaderChange
from quorumquake.harness.history.run_folder import RunFolder, read_regular


class Meter(Protocol):
    """Counts what the servers do. A cluster that can do that has one as its attribute ``meter``.

    Attributes:
        every_s: the seconds between two readings; 0 if one at the end is enough.
    """

    every_s: float

    async def begin(self) -> None:
        """Count from now on."""
        ...

    async def read(self) -> Reach:
        """Return the counts so far. It waits a few seconds at most."""
        ...

    async def close(self) -> None:
        """Stop counting."""
        ...


@contextlib.asynccontextmanager
async def watching_reach(
    cluster: object, folder: RunFolder | None, warn: Callable[[str], None], verified: Mapping[str, int] | None = None
) -> AsyncIterator[None]:
    """Count while the block runs, and write the table into the folder. ``warn`` receives what goes wrong.

    ``verified`` counts the verified faults of each kind meanwhile.
    """
    import asyncio  # noqa: PLC0415 (slow, and a check only needs the records)

    meter: Meter | None = getattr(cluster, "meter", None)
    if meter is None or folder is None:
        yield
        return
    errors: list[str] = []
    elections = _Elections(folder.leaders)

    async def record() -> None:
        try:
            folder.write_json(folder.reach, _with_faults(elections.complete(await meter.read()), verified or {}))
        except Exception as error:  # noqa: BLE001 (no verdict of a run depends on the table)
            errors.append(describe(error)[0])

    async def record_often() -> None:
        while True:
            await asyncio.sleep(meter.every_s)
            await record()

    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(meter.close)
        await meter.begin()
        tasks = [asyncio.create_task(record_often(), name="reach watch")] if meter.every_s else []
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
                await asyncio.wait([task])
            await record()
    if errors:
        warn(f"{folder.reach.name} may be incomplete: {errors[0]}")


def _with_faults(reach: Reach, verified: Mapping[str, int]) -> Reach:
    """Count at least the splits and merges that the nemesis has seen: a store that is killed may lose its count."""
    least = {SPLITS: verified.get("split", 0), MERGES: verified.get("merge", 0)}
    counts = {row: None if found is None else max(found, least.get(row, 0)) for row, found in reach.counts.items()}
    return msgspec.structs.replace(reach, counts=counts)


class _Elections:
    """Counts the changes of leaders that PD has reported. It reads each line of ``leaders.jsonl`` once."""

    def __init__(self, leaders: Path) -> None:
        self._leaders = leaders
        self._read = 0  # bytes
        self._last: dict[str, str] = {}
        self._count = 0

    def complete(self, reach: Reach) -> Reach:
        """Add the elections, if the stores do not count them."""
        if reach.counts.get(ELECTIONS) is not None or not self._leaders.exists():
            return reach
        with self._leaders.open("rb") as file:
            file.seek(self._read)
            new = file.read()
        changes = msgspec.json.Decoder(LeaderChange).decode_lines(new)
        self._read += len(new)
        for change in changes:
            if change.what != "pd" and change.node is not None:
                self._count += self._last.get(change.what, change.node) != change.node
                self._last[change.what] = change.node
        return msgspec.structs.replace(reach, counts={**reach.counts, ELECTIONS: self._count}) if self._last else reach


def read_reach(path: Path) -> Reach | None:
    """Return the table of a run; None if it has none.

    Raises:
        UsageError: the file is damaged.
    """
    try:
        return msgspec.json.decode(read_regular(path), type=Reach)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{path} is not a table of what a run reached: {error}") from None
