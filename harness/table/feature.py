"""Joins the checker of selects, the in-memory engine and their section of the report to a run of ``table``."""

import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, cast

from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.table.checker import TableChecker
from quorumquake.harness.config.options import SERVERS, RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.feature import CheckCase, Feature, ServerNeeds
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.records.table.keys import TABLE_END, TABLE_PREFIX
from quorumquake.harness.records.table.selects import TABLE
from quorumquake.harness.stored.spec import read_description
from quorumquake.workloads.table import ENGINE_MB, LOOKUPS, MIN_LOOKUPS, Table
lazy from quorumquake.cluster.tikv import releases
lazy from quorumquake.cluster.tikv.access import Access
lazy from quorumquake.cluster.tikv.pd.api import PdApi, PdError

_PANIC: Final = "index-lookup-panic"
_NOT_IN_KEYSPACES: Final = "a store looks for the rows of a lookup outside their keyspace"
_WHOLE: Final = (TABLE_PREFIX, TABLE_END)
_RULES: Final = 3  # PD's label rules; the first covers the whole table
_LOAD_CHANCE: Final = (3, 4)
_PAUSE_MS: Final = (200, 2500)


def _has_keyspaces(spec: RunSpec) -> bool:
    return spec.api_version == 2 or bool(spec.keyspace)


def _names_lookups(given: Mapping[str, Any]) -> bool:
    """Return whether the user asks for lookups. A saved scenario does not count: it lists the defaults too."""
    is_saved = all(option.name in given for option in Table.OPTIONS if option.name != MIN_LOOKUPS)
    return given.get(LOOKUPS) == "on" and not is_saved


class TableReads(Feature):
    """Fits the selects to the release, moves the table in and out of the engine, and judges the answers."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.workload == TABLE

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if workload == TABLE and _names_lookups(given.get("workload-opt", {})):
            return {"workload-opt": {MIN_LOOKUPS: 1}}
        if workload != TABLE or not given.get("only-new"):
            return {}
        has_bug = shipped_findings()[_PANIC].is_expected_in(given.get("version", SERVERS["version"].default))
        return {"workload-opt": {LOOKUPS: "off"}} if has_bug else {}

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        if options.workload != TABLE or not (capacity_mb := options.workload_options[ENGINE_MB]):
            return ServerNeeds()
        return ServerNeeds({f"{ENGINE_MB} asks for the in-memory engine": partial(engine_settings, capacity_mb)})

    def refuse(self, workload: Workload) -> None:
        if library := self.spec.library:
            raise UsageError(f"the workload {TABLE} does not work with {library.title}; it needs the pinned client-go")
        if self.spec.workload_options[ENGINE_MB] and _has_keyspaces(self.spec):
            raise UsageError(f"TiKV has no in-memory engine with API version 2: omit {ENGINE_MB}")

    def notes(self) -> list[str]:
        if self.spec.only_new and self.spec.workload_options[LOOKUPS] == "off":
            bug = shipped_findings()[_PANIC]
            return [f"untested, because of a known bug: index lookups in the store ({bug.link})"]
        if self.spec.workload_options[LOOKUPS] == "on" and _has_keyspaces(self.spec):
            return [f"untested, because {_NOT_IN_KEYSPACES}: index lookups in the store"]
        return []

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        versions = releases.versions_by_store(self.run.cluster.describe()).values()
        if _has_keyspaces(self.spec) or any(releases.lacks(version, releases.INDEX_LOOKUP) for version in versions):
            cast("Table", self.run.workload).queries.has_lookups = False
        yield

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        async with PdApi(self.run.cluster.pd_addresses, access=Access.of(self.spec)) as api:
            await load_and_evict(api, self.run.workload.split_keys(), Streams(self.spec.seed)("engine"), clock)

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        if case.in_progress:
            return checkers
        names = node_names(case.folder and read_description(case.folder), case.history)
        return [*checkers, TableChecker(cast("Table", case.workload).set_up(), names)]

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Make a valid verdict unknown if the user asked for more lookups than the checker has judged."""
        wanted = self.spec.workload_options.get(MIN_LOOKUPS, 0)
        for verdict in results.verdicts if case.is_whole else ():
            judged = verdict.details.get("selects", {}).get("lookup", 0) if verdict.checker == TABLE else wanted
            if verdict.valid is True and judged < wanted:
                verdict.valid = "unknown"
                verdict.note = (
                    f"you asked for index lookups in the store, and {judged} were judged: they need v8.5.5 or later, "
                    "API version 1, and reads from leaders"
                )
        return results


def engine_settings(capacity_mb: int, _: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of an engine that collects its garbage as often as TiKV allows."""
    settings = {"enable": True, "capacity": f"{capacity_mb}MB", "gc-run-interval": "10s"}
    return {f"in-memory-engine.{key}": value for key, value in settings.items()}


async def load_and_evict(api: PdApi, keys: Sequence[bytes], draw: Stream, clock: Clock) -> None:
    """Add and remove PD's label ``cache=always`` for ranges between these keys, until the task is cancelled.

    A store without the engine ignores the label. PD splits regions at the ends of a labelled range.
    """
    rule, loads = 0, True
    while True:
        name = f"cache-{rule}"
        start, end = sorted(draw.sample([*keys, *_WHOLE], 2)) if rule else _WHOLE
        labels = {"cache": "always", "time": str(clock.now())}  # stores hear only of a rule that has changed
        with contextlib.suppress(PdError):  # PD may be down
            await (api.label_range(name, start, end, labels) if loads else api.remove_label(name))
        await clock.sleep_until(clock.now() + draw.between(*_PAUSE_MS) * MILLISECOND)
        rule, loads = draw.below(_RULES), draw.chance(*_LOAD_CHANCE)
