"""Records during a run which servers end by themselves, in ``exits.json`` next to the history."""

import asyncio
import contextlib
import time
import traceback
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.feature import BackgroundTask, CheckCase, Feature, Run
from quorumquake.harness.features.client_library import ClientLibrary
from quorumquake.harness.features.other_system import OtherSystem
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import START_S, ServerExit, equal_failures
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.exits import read_exits
from quorumquake.reports.document.model import Block, Code, Level, Paragraph, Section, folded
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.words.verdicts import describe_equal, exits_in

EVERY_S: Final = 1.0


class ExitWatch(Feature):
    """Records the servers that exit by themselves, during the run and at its end, if the cluster can see exits.

    If they cannot be found at the end, the file says since when, which makes the run unknown. If it cannot be written
    then, the run fails.
    """

    after = (ClientLibrary, OtherSystem)  # they may excuse the verdicts before them, and nothing excuses a crash
    _watch: _Watch | None = None

    @property
    def exits(self) -> Sequence[ServerExit]:
        """The servers that have ended by themselves so far."""
        return self._watch.exits if self._watch else ()

    def join(self) -> bool:
        return self.run.folder is not None

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        try:
            yield
        finally:
            if self._watch is not None:
                await self._watch.finish()

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask:
        assert self.run.folder is not None
        self._watch = _Watch(self.run, self.run.folder.exits, origin_ns)
        return self._watch.follow()

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Return ``results`` plus a verdict on the servers that exited by themselves, if the run watched for exits.

        This is separate from the other checkers, because a fault that drops writes does not excuse a crash.
        """
        exits = read_exits(case.folder.exits) if case.is_whole and case.folder else case.exits
        if exits is not None:
            results.verdicts.append(case.run_checker(ServerExits(exits)))
        return results


class _Watch:
    """Polls the cluster for exits of servers, saves them and announces them: a repeated failure once per server."""

    def __init__(self, run: Run, path: Path, origin_ns: int) -> None:
        self._origin_ns = origin_ns
        self._run = run
        self._path = path
        self.exits: Sequence[ServerExit] = ()
        self._written: list[ServerExit] | None = None
        self._reported: set[tuple[str, bool, object]] = set()
        self._explained: set[object] = set()
        self._seen_until = 0  # since the start of the run
        self._failure: Exception | None = None  # why the last attempt found nothing

    async def follow(self) -> None:
        while True:
            with contextlib.suppress(Exception):  # for example, the disk is full: try again in a second
                if not await self.update():
                    return
            await asyncio.sleep(EVERY_S)

    async def update(self) -> bool:
        """Poll for server processes that ended by themselves; save them to ``exits.json`` and announce new ones.

        Return False if this cluster cannot detect such exits. A failed poll returns True; the next one catches up.
        """
        now = time.time_ns() - self._origin_ns
        try:
            exits = await self._run.cluster.find_exits(self._origin_ns)
        except Exception as error:  # noqa: BLE001 (``finish`` records it if it persists)
            self._failure = error
            return True
        if exits is None:
            return False
        self._failure = None
        self._seen_until = now
        self.exits = exits
        self._write(exits)
        for server_exit in exits:
            self._report_once(server_exit, late=server_exit.failing and now - server_exit.time > START_S * SECOND)
        return True

    async def finish(self) -> None:
        """Poll a last time for server processes that ended by themselves, and save them to ``exits.json``.

        If the poll fails, save and announce an entry that says since when the servers were not watched.
        """
        await self.update()
        if self._failure is not None:
            gap = ServerExit.unwatched(self._seen_until, _explain(self._failure))
            self._write([*(self._written or ()), gap])
            self._report_once(gap, late=False)

    def _write(self, exits: list[ServerExit]) -> None:
        if exits != self._written:
            RunFolder.write_json(self._path, exits)
            self._written = exits

    def _report_once(self, server_exit: ServerExit, *, late: bool) -> None:
        """Announce that a server process ended, once for each node and kind of failure.

        Announce it once more if it is ``late``: the server has not started within a minute.
        """
        key = (server_exit.node, late, server_exit.likeness)
        if key in self._reported or (
            server_exit.recovered and (server_exit.node, False, server_exit.time) in self._reported
        ):
            return
        self._reported |= {key, (server_exit.node, False, server_exit.time)}
        sentence = server_exit.describe() + (f" and did not start within {START_S} s" if late else "")
        is_new = server_exit.likeness not in self._explained and not server_exit.failpoint
        self._explained.add(server_exit.likeness)
        for line in (sentence, *(server_exit.evidence if is_new else ())):
            self._run.watcher.say(line)


def _explain(failure: Exception) -> list[str]:
    sentence, code = describe(failure)
    place = traceback.format_exception(failure)[-2].splitlines() if code == ExitCode.INTERNAL else []
    return [sentence, *place]


def exit_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section on the servers that ended by themselves, if any did."""
    blocks: list[Block] = []
    for equal in equal_failures(exits_in(results)):
        first = equal[0]
        log = Section("More of the log", [Code(first.lines)], fold="closed", level=Level.PAGE)
        blocks += [Paragraph(f"{describe_equal(equal)}."), Code([] if first.recovered else first.evidence), log]
    return [folded("exits", "Servers that ended by themselves", "no fault had stopped them", blocks, is_open=True)]
