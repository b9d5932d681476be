"""Records during a run what the servers reach, in ``reach.json`` next to the history."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

import msgspec

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.op import NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.feature.services import TimesLoad
from quorumquake.harness.history.run_folder import RunFolder, read_json
from quorumquake.harness.records.leaders import LEADERS
from quorumquake.harness.records.reach import ELECTIONS, MERGES, SPLITS, Reach
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Section
from quorumquake.reports.sections.reach import reach_section
from quorumquake.reports.statistics.overview import Overview


class ReachWatch(Feature):
    """Records how often the servers split, compact and so on. No verdict needs this, so an error is only a warning."""

    def join(self) -> bool:
        meter = facilities_of(self.run.cluster).meter
        if meter is None or self.run.folder is None:
            return False
        self._meter = meter
        self._folder = self.run.folder
        self._elections = _Elections(LEADERS.path(self._folder))
        self._errors: list[str] = []
        self._moved = 0  # leaders, by ``settle``
        return True

    def observe(self, op: Op) -> None:
        if op.f == SETTLE and op.process == NEMESIS and "led" in op.value:
            self._moved = max(op.value["led"] - op.value["regions"], 0)

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._meter.close)
            await self._meter.begin()
            stack.push_async_callback(self._record)
            yield
        if self._errors:
            self.run.warn(f"{self._folder.reach.name} may be incomplete: {self._errors[0]}")

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        while self._meter.every_s and not self.features.find(TimesLoad):
            await asyncio.sleep(self._meter.every_s)
            await self._record()

    async def _record(self) -> None:
        verified = self.run.nemesis.verified if self.run.nemesis else {}
        try:
            reach = self._elections.complete(await self._meter.read())
            if elections := reach.counts.get(ELECTIONS):  # no client worked during those of ``settle``
                counts = {**reach.counts, ELECTIONS: max(elections - self._moved, 0)}
                reach = msgspec.structs.replace(reach, counts=counts)
            self._folder.write_json(self._folder.reach, _with_faults(reach, verified))
        except Exception as error:  # noqa: BLE001 (see the class)
            self._errors.append(describe(error)[0])

    def amend(self, results: Results, case: CheckCase) -> Results:
        if case.is_whole and case.folder and (reach := read_reach(case.folder.reach)):
            results.reach = reach
        return results


def _with_faults(reach: Reach, verified: Mapping[str, int]) -> Reach:
    """Return the counts of server events, with splits and merges raised to at least the ``verified`` numbers.

    The nemesis has seen that many, but a store that is killed may lose its count. Unmeasured counts stay None.
    """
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
        """Return the counts of server events ``reach``, with the number of elections filled in if it is missing.

        That number is how often a region changed its leader, according to PD's reports in ``leaders.jsonl``.
        """
        if reach.counts.get(ELECTIONS) is not None or not self._leaders.exists():
            return reach
        with self._leaders.open("rb") as file:
            file.seek(self._read)
            new = file.read()
        changes = list(LEADERS.parse(new.splitlines(keepends=True)))
        self._read += len(new)
        for change in changes:
            if change.what != "pd" and change.node is not None:
                self._count += self._last.get(change.what, change.node) != change.node
                self._last[change.what] = change.node
        return msgspec.structs.replace(reach, counts={**reach.counts, ELECTIONS: self._count}) if self._last else reach


def read_reach(path: Path) -> Reach | None:
    """Read a run's counts of server events, such as elections and splits; return None if there is no such file.

    Raise a UsageError if the file is damaged.
    """
    return read_json(path, Reach, "a table of what a run reached")


def reach_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section on what the run reached, if it counted that."""
    return [reach_section(results.reach)] if results.reach else []
