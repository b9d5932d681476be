"""Records during a run which servers end by themselves, in ``exits.json`` next to the history."""

from __future__ import annotations

import asyncio
import contextlib
import time
import traceback
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import START_S, ServerExit

EVERY_S: Final = 1.0


@contextlib.asynccontextmanager
async def watching_exits(
    cluster: Cluster, origin_ns: int, path: Path, report: Callable[[str], None]
) -> AsyncIterator[None]:
    """Write all exits to ``path`` while the block runs, and once more at its end.

    If the exits cannot be found at the end, the file says since when. This makes the run unknown.

    Args:
        cluster: if it cannot see the exits of its servers, nothing happens.
        origin_ns: the start of the run, in nanoseconds since 1970.
        path: the file.
        report: receives a sentence about an exit as soon as it is found, then the line of its log that names the
            cause. Of equal failures, it receives the first of each server.

    Raises:
        EnvironmentFailure: the file cannot be written at the end, so the run must not count as valid.
    """
    watch = _Watch(cluster, origin_ns, path, report)
    if not await watch.update():
        yield
        return
    task = asyncio.get_running_loop().create_task(watch.run(), name="exit watch")
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await watch.finish()


class _Watch:
    def __init__(self, cluster: Cluster, origin_ns: int, path: Path, report: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._origin_ns = origin_ns
        self._path = path
        self._report = report
        self._written: list[ServerExit] | None = None
        self._reported: set[tuple[str, bool, object]] = set()
        self._explained: set[object] = set()
        self._seen_until = 0  # since the start of the run
        self._failure: Exception | None = None  # why the last attempt found nothing

    async def run(self) -> None:
        while True:
            await asyncio.sleep(EVERY_S)
            with contextlib.suppress(Exception):  # for example, the disk is full: try again in a second
                await self.update()

    async def update(self) -> bool:
        """Write and report new exits; return False if the cluster cannot see any.

        If they cannot be found, the next call finds them.
        """
        now = time.time_ns() - self._origin_ns
        try:
            exits = await self._cluster.find_exits(self._origin_ns)
        except Exception as error:  # noqa: BLE001 (``finish`` records it if it persists)
            self._failure = error
            return True
        if exits is None:
            return False
        self._failure, self._seen_until = None, now
        self._write(exits)
        for each in exits:
            self._report_once(each, late=each.failing and now - each.time > START_S * SECOND)
        return True

    async def finish(self) -> None:
        """Write the exits for the last time, or since when they could not be found."""
        await self.update()
        if self._failure is not None:
            gap = ServerExit.unwatched(self._seen_until, _explain(self._failure))
            self._write([*(self._written or ()), gap])
            self._report_once(gap, late=False)

    def _write(self, exits: list[ServerExit]) -> None:
        if exits != self._written:
            RunFolder.write_json(self._path, exits)
            self._written = exits

    def _report_once(self, each: ServerExit, *, late: bool) -> None:
        """Report an exit when it is new, and again if the server has not started within a minute."""
        key = (each.node, late, each.likeness)
        if key in self._reported or (each.recovered and (each.node, False, each.time) in self._reported):
            return
        self._reported |= {key, (each.node, False, each.time)}
        sentence = each.describe() + (f" and did not start within {START_S} s" if late else "")
        is_new = each.likeness not in self._explained
        self._explained.add(each.likeness)
        for line in (sentence, *(each.evidence if is_new else ())):
            self._report(line)


def _explain(failure: Exception) -> list[str]:
    sentence, code = describe(failure)
    place = traceback.format_exception(failure)[-2].splitlines() if code == ExitCode.INTERNAL else []
    return [sentence, *place]
