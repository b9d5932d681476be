"""Sends the workload of a run through TiDB, and refuses what cannot go that way."""

from collections.abc import Sequence
from typing import Final, override

from quorumquake.checkers.tidb.answers import TidbAnswers
from quorumquake.cluster.facilities import StoreRecipe, facilities_of
from quorumquake.harness.config.library_facts import BeyondDriver
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.op import SAFE_TS
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.feature.rare_hooks import OpensStores
from quorumquake.harness.records.results import Results
from quorumquake.workloads.parts.registry import prefix_of
lazy from quorumquake.cluster.tidb.table import TABLE, open_session
lazy from quorumquake.cluster.tikv.access import Access

# By option and value.
_LACKING: Final = frozendict({
    ("commit", "pipelined"): "TiDB pipelines only single statements outside transactions",
    ("read_from", SAFE_TS): "SQL cannot choose a replica; use --read-from stale with a short --staleness",
})


class SqlClients(Feature, OpensStores):
    """Gives the clients a table and the servers. The harness's own work on the stores still uses client-go."""

    @staticmethod
    @override
    def applies(spec: RunSpec) -> bool:
        return spec.through_tidb

    @override
    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        if spec.library is not None or spec.client != "client-go":
            name = spec.library.title if spec.library else spec.client
            raise UsageError(f"through TiDB the clients speak SQL, and the harness needs client-go: do not use {name}")
        for (option, mode), reason in _LACKING.items():
            if mode in (getattr(spec, option), *(op.modes.get(option) for op in spec.operations or ())):
                raise UsageError(f"--{option.replace('_', '-')} {mode} does not work through TiDB: {reason}")
        if workload.keys() and not prefix_of(workload):
            raise BeyondDriver(f"faults cannot find the rows of {spec.workload}, whose keys are not below qq/NAME/RUN/")

    @override
    async def prepare_stores(self, split_keys: Sequence[bytes]) -> StoreRecipe:
        run, spec = self.run, self.spec
        facilities = facilities_of(run.cluster)
        run.watcher.step("preparing the table")
        session = await open_session(
            run.cluster,
            Access.of(spec),
            prefix_of(run.workload),
            mixes_fair_locks=spec.locks in (None, MIXED),
        )
        if facilities.split_regions:
            await facilities.split_regions(split_keys, run.watcher.step)
        if facilities.hosts:
            table = f"{facilities.hosts.hosts_file.tidb_database}.{TABLE}"
            run.watcher.say(f"the rows of this run will stay in the table {table}; drop it when no run uses it")
        return session.recipe()


class TidbCheck(Feature):
    """Adds the checker of TiDB's answers, also for a TiDB at a URL."""

    @staticmethod
    @override
    def applies(spec: RunSpec) -> bool:
        return spec.through_tidb or spec.server.startswith("TiDB")

    @override
    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        if not case.has_load:
            return checkers
        return [*checkers, TidbAnswers(self.spec.tidb_servers if case.is_whole and not case.in_progress else ())]

    @override
    def amend(self, results: Results, case: CheckCase) -> Results:
        results.warnings += [each.note for each in results.verdicts if each.checker == TidbAnswers.name and each.note]
        return results
