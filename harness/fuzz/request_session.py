"""One session of ``fuzz --requests`` or ``fuzz --against``. After a crash or a hang, it goes on with new clusters."""

import contextlib
import copy
import dataclasses
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import CRASH
from quorumquake.checkers.fuzz.requests.judge import OTHER_BUILD, broken_promise, violations_in
from quorumquake.cluster.api import Cluster, OnStep, ignore_step
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.fuzz.calls import lacking_fields, requests_left_out
from quorumquake.harness.fuzz.crashes import CrashTrials
from quorumquake.harness.fuzz.lockstep import Lockstep, servers_of
from quorumquake.harness.fuzz.request_search import RequestSearch
from quorumquake.harness.fuzz.requests.ahead import DrawsAhead
from quorumquake.harness.fuzz.requests.lanes import RequestLanes
from quorumquake.harness.fuzz.servers import versions_of
from quorumquake.harness.fuzz.session import FuzzSession
from quorumquake.harness.fuzz.watched import Breakdown, WatchedCluster
from quorumquake.harness.records.fuzz.request_steps import BASIC
from quorumquake.harness.records.fuzz.steps import Program, Trace
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.system.tuning import batch_scheduling
from quorumquake.reports.fuzz.crash import Crash
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.terminal.console import say

_LAST_MOVES_S: Final = 10.0
_WORTH_A_CLUSTER_S: Final = 20.0  # with less time left after a crash, the search starts no new cluster
# PD must change no region by itself: a new leader would not know the timestamps that a program has used.
_SCHEDULE_LIMITS: Final = (
    "leader-schedule-limit",
    "region-schedule-limit",
    "hot-region-schedule-limit",
    "merge-schedule-limit",
)


class _StillCluster(WatchedCluster):
    """A cluster whose regions change only when a program asks for it.

    Each crash or hang comes with the requests of the program that met it.
    """

    def __init__(self, cluster: Cluster, lanes: RequestLanes) -> None:
        super().__init__(cluster, lanes)
        self._lanes = lanes

    @property
    def breakdowns(self) -> list[Breakdown]:
        if self._lanes.hung and not (self.crashes or self.failure):
            return [Breakdown(None, self._lanes.hung)]
        return [Breakdown(crash, self._lanes.last_trace) for crash in self.crashes]

    async def poll_exits(self) -> None:
        await super().poll_exits()
        if self._lanes.hung:
            self.suspects = self._lanes.latest_programs()

    async def start(self, on_step: OnStep = ignore_step) -> None:
        await super().start(on_step)
        with EnvironmentFailure.wrapping(PdError, "cannot stop the schedulers of PD"):
            async with PdApi(self.cluster.pd_addresses) as api:
                for name in _SCHEDULE_LIMITS:
                    await api.change_setting(name, 0)
                await until_pd(api.moving_regions, lambda moving: not moving, _LAST_MOVES_S)


class RequestSession(FuzzSession):
    """Runs programs of single requests on one new cluster, or on two."""

    search_type = RequestSearch
    goes_on_after_crash = True
    _unproved_hangs = 0

    def carry_out(self, folder: Path, program: Program | None) -> FuzzResult:
        """Carry out the session under batch scheduling, so that the harness does not preempt a store at each answer."""
        with batch_scheduling():
            return super().carry_out(folder, program)

    def _new_cluster(self, lanes: int = 1) -> WatchedCluster:
        tested = self._side(lanes, is_other=False)
        return Lockstep(tested, self._side(lanes, is_other=True)) if self._result.against else tested

    def _side(self, lanes: int = 1, *, is_other: bool) -> WatchedCluster:
        servers = self._spec.docker
        assert servers is not None
        if self._result.against:
            servers = servers_of(servers, self._result.against)[is_other]
        cluster = make_cluster(dataclasses.replace(self._spec, docker=servers))
        return _StillCluster(cluster, RequestLanes(build_program(say), cluster, self._prefix, lanes))

    def _trials(self, breakdown: Breakdown) -> CrashTrials:
        return CrashTrials(breakdown, partial(self._side, is_other=breakdown.of_other), self._connect)

    async def _seek_program(self, breakdown: Breakdown, *, shrinks: bool) -> None:
        """Look for the program that causes a crash or a hang.

        A hang that no program repeats fails the search. The first such hang is tolerated if the search can go on.
        """
        before = sum(finding.programs for finding in self._result.findings)
        await super()._seek_program(breakdown, shrinks=shrinks)
        if (
            breakdown.crash
            or self._stop.requested
            or sum(finding.programs for finding in self._result.findings) > before
        ):
            return
        self._unproved_hangs += 1
        if not shrinks or not self._may_go_on():
            self._result.failure = f"{breakdown.describe()}, and no program repeats that: read its log"

    def _may_go_on(self) -> bool:
        return not self._stop.requested and self._left_s() > _WORTH_A_CLUSTER_S and self._unproved_hangs <= 1

    async def _add_breakdown(self, finding: FuzzFinding) -> None:
        """Record the finding of a crash or a hang. With ``--against``, first run its program on the unaffected build.

        The search stops both clusters at the first breakdown, so the unaffected build may have the same bug, and
        just not have reached it.
        """
        first, second = self._watched.breakdowns[0], None
        if self._result.against and not self._stop.requested:
            trials = self._trials(first._replace(of_other=not first.of_other))
            try:
                second = await trials.breakdown_of(finding.trace.program)
            finally:
                await trials.close()
        if second and second.trace:
            tested, other = (second.trace, finding.trace) if first.of_other else (finding.trace, second.trace)
            finding.trace = replace(tested, against=other.outcomes)
        elif first.of_other:
            finding = replace(finding, violation=replace(finding.violation, about=OTHER_BUILD))
        await super()._add_breakdown(finding)

    async def _carry_out(self, program: Program | None) -> None:
        """Search until the time limit. Look for the program of each new breakdown, and then begin on a new cluster."""
        await super()._carry_out(program)
        while self._watched.breakdowns and not program and self._may_go_on():
            self._result.failure = ""  # programs fail on a cluster that has broken down
            self._save()
            self._earlier = copy.copy(self._result)
            self._watched = self._new_cluster(self._spec.concurrency)
            try:
                await super()._carry_out(None)
            except EnvironmentFailure as error:  # the crash is a result already
                self._result.failure = str(error)

    def _work(self, program: Program | None) -> None:
        assert isinstance(self._search, RequestSearch)
        with contextlib.closing(DrawsAhead()) as self._search.ahead:
            super()._work(program)

    def _record(self, traces: Sequence[Trace | None]) -> None:
        """Record only the programs with a violation: all programs would take hundreds of megabytes in an hour."""
        super()._record([trace for trace in traces if trace and violations_in(trace)])

    def _is_explained(self, breakdown: Breakdown) -> bool:
        """Return whether a crash or a hang needs no search for its program, as when an earlier cluster had it too."""
        findings = self._result.findings
        if breakdown.crash:
            earlier = (finding.listed_as().signature for finding in findings if finding.anomaly == CRASH)
            known = {*earlier, *(crash.signature for crash in self._earlier.all_crashes())}
            return super()._is_explained(breakdown) or Crash.of(breakdown.crash).signature in known
        assert breakdown.trace is not None
        hang, kinds = broken_promise(breakdown.trace.outcomes), breakdown.trace.program.kinds
        return any(
            hang
            and (finding.violation.rule, finding.violation.facts) == (hang.rule, hang.facts)
            and finding.trace.program.kinds - BASIC <= kinds
            for finding in findings
            if finding.trace.against or (finding.violation.about == OTHER_BUILD) == breakdown.of_other
        )

    async def _left_out(self) -> dict[str, str]:
        if isinstance(self._watched, Lockstep):
            self._result.against_versions = await versions_of(self._watched.other.cluster, self._access)
            self._watched.lacking = lacking_fields([*self._result.versions, *self._result.against_versions])
        versions = [*self._result.versions, *self._result.against_versions]
        replicas = self.cluster.describe().get("max_replicas", 1)
        return requests_left_out(versions, self._vouched, replicas=replicas, has_ttl=bool(self._access.keyspace))
