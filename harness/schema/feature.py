"""Joins the episodes of schema changes and their checker to a run."""

import contextlib
import itertools
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final, cast

from quorumquake.checkers.schema.causes import REPLACE_DUPLICATE
from quorumquake.checkers.schema.checker import SchemaChecker
from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError, describe
from quorumquake.harness.core.generators import each, later, observed, phases
from quorumquake.harness.core.interfaces import Checker, Context, Generator, Workload
from quorumquake.harness.core.op import NEMESIS, REQUESTS, Op
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.feature import CheckCase, Phase, StopMode
from quorumquake.harness.feature.rare_hooks import LimitsSafePoint
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.schema.entries import GROUPS, SCHEMA, SCHEMA_RECORD
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.nemesis.executor.executor import Executor
lazy from quorumquake.harness.schema.episode import play
lazy from quorumquake.harness.schema.session import Servers, connectors_of
lazy from quorumquake.workloads.schema import REPLACES, Schema

_POLL_NS: Final = 100 * MILLISECOND


class SchemaEpisodes(RecordedCheck, LimitsSafePoint):
    """Plays episodes during the main phase. The last one ends after the healing, and the final reads wait for it.

    A kill can stop all jobs for a minute, so no change would end under the usual flow of faults. Drawn faults therefore
    wait, and a change lets one of them start in a state of its job.
    """

    record = SCHEMA_RECORD

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.workload == SCHEMA

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if workload != SCHEMA:
            return {}
        version = given.get("tidb-version") or given.get("version", SERVERS["version"].default)
        avoids = given.get("only-new") and shipped_findings()[REPLACE_DUPLICATE].is_expected_in(version)
        load = {"time-limit": 300.0, "concurrency": 4, "rate": 6}
        return load | ({"workload-opt": {REPLACES: "off"}} if avoids else {})

    def notes(self) -> list[str]:
        if self.spec.only_new and self.spec.workload_options.get(REPLACES) == "off":
            link = shipped_findings()[REPLACE_DUPLICATE].link
            return [f"untested, because of a known bug: REPLACE and upserts while partitions change ({link})"]
        return []

    def refuse(self, workload: Workload) -> None:
        del workload
        if len(self.spec.releases) > 1:
            raise UsageError("TiDB guarantees nothing for a schema change during an upgrade: omit --upgrade-to")

    # The run.

    def join(self) -> bool:
        self._faults: Executor | None = None
        self._is_main_over = self._is_done = False
        self._last_fault = self._episode_began = self._safe_point = 0
        return True

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        self._connectors = await connectors_of(self.run.cluster)
        yield

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        del origin_ns
        self._clock = clock
        workload = cast("Schema", self.run.workload)
        groups = workload.named or GROUPS
        try:
            with self.run.writer(SCHEMA_RECORD) as writer:
                servers = Servers(self._connectors, clock, writer.add)
                for at in itertools.count(1):
                    self._episode_began = clock.now()
                    number, table = workload.episode or at, f"t{at}"
                    goes_on = await play(servers, self, self.spec.seed, number, groups=groups, table=table)
                    if self.is_over() or not goes_on:
                        break
        except Exception as error:
            self.run.stop(StopMode.ABORT, f"the episodes failed: {describe(error)[0]}")
            raise
        finally:
            self._is_done = True

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        def wait(ctx: Context) -> Op | None:
            self._is_main_over = True
            return None if self._is_done else later(ctx, ctx.time + _POLL_NS)

        if phase == "main" and self.run.nemesis and self.spec.faults is None:  # a scenario keeps its times
            self._faults = self.run.nemesis.main_executor
            self._hold_faults()
            return observed(generator, self._hold_after_start)
        return phases(each(wait), generator) if phase == "final" else generator

    def _hold_faults(self, *, is_held: bool = True) -> None:
        if self._faults:
            self._faults.hold(is_held=is_held)

    def _hold_after_start(self, op: Op) -> None:
        is_invocation = op.process == NEMESIS and "evidence" not in (op.value or ())
        if is_invocation and op.f not in REQUESTS and not op.f.startswith("stop-"):
            self._hold_faults()

    def observe(self, op: Op) -> None:
        if op.process == NEMESIS and op.f not in REQUESTS:
            self._last_fault = op.time

    def limit_safe_point(self, ts: int) -> int:
        """Keep the snapshots of the running episode, as TiDB's own collector would for its backfills."""
        age_ms = (self._clock.now() - self._episode_began) // MILLISECOND
        self._safe_point = max(self._safe_point, ts - (age_ms << LOGICAL_BITS))
        return min(ts, self._safe_point)

    # What the episodes ask of the run; see ``Surroundings``.

    def may_replace(self) -> bool:
        return self.spec.workload_options.get(REPLACES) != "off"

    def is_over(self) -> bool:
        return self._is_main_over or self._clock.now() >= self.spec.time_limit_ns

    def last_fault(self) -> int:
        return self._clock.now() if self.run.nemesis and self.run.nemesis.in_force() else self._last_fault

    def allow_fault(self) -> bool:
        self._hold_faults(is_held=False)
        return bool(self._faults and not self._faults.is_done)

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        entries = SCHEMA_RECORD.read(case.folder, case.history.attachments)
        return [SchemaChecker(entries, cast("Schema", case.workload).named)]
