"""One session of ``fuzz``: starts the cluster and the interpreters, runs the search on them, and keeps the findings."""

import asyncio
import contextlib
import copy
import math
import secrets
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import ClassVar

import msgspec
from hypothesis.configuration import set_hypothesis_home_dir

from quorumquake.checkers.anomalies import rests_on_time
from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.shipped.programs import recognise_program, resembled_crash
from quorumquake.cluster.api import Cluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.fuzz.interpreter import Interpreters
from quorumquake.cluster.tikv.clients.client_go.fuzz.lanes import Lanes
from quorumquake.cluster.tikv.stalls import ProbedCluster
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.config.command_options import FuzzOptions
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.fuzz.calls import left_out
from quorumquake.harness.fuzz.calm import confirm_lost_locks
from quorumquake.harness.fuzz.crashes import CrashTrials, breakdown_finding
from quorumquake.harness.fuzz.faults import ProgramFaults
from quorumquake.harness.fuzz.finding_folders import FindingFolders
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.search import FuzzSearch
from quorumquake.harness.fuzz.servers import record_settings, resolve_left_locks, versions_of
from quorumquake.harness.fuzz.tally import TRACES, FuzzTally, unused_folder, write_result
from quorumquake.harness.fuzz.watched import Breakdown, WatchedCluster
from quorumquake.harness.history.run_folder import LOGS, make_latest_beside
from quorumquake.harness.records.crowding import Sample, crowding_during, crowding_in, watching_machine
from quorumquake.harness.records.fuzz.steps import Program, Trace
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.run.marks import marking_keys
from quorumquake.harness.run.tasks import unless_stopped
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.signals import StopRequest
from quorumquake.nemesis.registry import NemesisOption, names_of
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.fuzz.crash import Crash
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.terminal.console import say
from quorumquake.reports.terminal.pace import paced_say


class MissingCallError(UsageError):
    """A program has a kind of step that this cluster must not get."""


class FuzzSession:
    """Runs programs on one cluster, and adds their results to a tally. ``policy`` has the entries of ``--known``.

    The cluster runs in the event loop. The search runs in a thread, because Hypothesis does not await.
    """

    search_type: ClassVar[type[FuzzSearch]] = FuzzSearch
    goes_on_after_crash: ClassVar[bool] = False

    def __init__(self, spec: RunSpec, options: FuzzOptions, tally: FuzzTally, policy: ShrinkPolicy) -> None:
        self._spec = spec
        self._access = Access.of(spec)
        self._policy = policy
        self._vouched = options.vouched
        self._has_feed = options.change_feed
        self._is_ours = spec.cluster_choice.owned
        self._prefix = f"qq/fuzz/{time.time_ns():x}{secrets.token_hex(2)}/"
        self._stop = StopRequest(patient=True, proof=self._proof_in_work)
        self._tally = tally
        self._result = tally.result
        self._watched = self._new_cluster(spec.concurrency)
        self._end = math.inf  # of the time limit
        self._earlier = copy.copy(tally.result)  # what the earlier sessions of a continued search have counted
        self._result.failure = ""
        self._machine: list[Sample] = []
        self._say_progress = paced_say()
        self._search = self.search_type(
            self._run, self._must_stop, self._say_progress, self._keep, tally, self._recognise, self._save
        )
        self._search.policy = policy
        if spec.nemesis:
            self._interpreters.expects_faults = True
            faults = ProgramFaults(spec, self.cluster, self._interpreters.borders, sum(self._result.faults.values()))
            self._result.faults = dict.fromkeys(faults.kinds, 0) | self._result.faults
            self._search.run_with_faults = partial(self._run, faults=faults)

    @property
    def cluster(self) -> Cluster:
        """The cluster of the tested build."""
        return self._watched.cluster

    @property
    def _interpreters(self) -> Lanes:
        return self._watched.interpreters

    def carry_out(self, folder: Path, program: Program | None) -> FuzzResult:
        """Repeat ``program``, or search if there is none. Return the result, and write it into ``folder``."""
        self._folder = folder
        self._result.locate(folder)
        self._folders = FindingFolders(folder, self._result, own_cluster=self._is_ours, keyspace=self._access.keyspace)
        with watching_machine(self._machine.append) if self._spec.docker else contextlib.nullcontext():
            self.cluster.run(self._carry_out(program))
        self._update_tally()
        if program is None:
            self._save()
        result = self._concluded()
        write_result(folder, result)
        self._folders.remove_replaced()
        return result

    def _new_cluster(self, lanes: int = 1) -> WatchedCluster:
        cluster = make_cluster(self._spec)
        return WatchedCluster(cluster, Interpreters(build_program(say), self._prefix, lanes, own_cluster=self._is_ours))

    def _connect(self, watched: WatchedCluster) -> None:
        watched.connect(self._access, self._folder / "client.log")

    async def _carry_out(self, program: Program | None) -> None:
        """Use the cluster. After a breakdown, look for the program that caused it on new clusters in Docker."""
        self._loop = asyncio.get_running_loop()
        await self._use_cluster(program)
        breakdowns = self._watched.breakdowns
        with self._stop.on_signals():
            if breakdowns and program and breakdowns[0].crash:
                await self._add_breakdown(breakdown_finding(program, breakdowns[0], 1, 1))
            elif self._spec.docker and (self._search.resumed or not all(map(self._is_explained, breakdowns))):
                await self._seek_program(breakdowns[0], shrinks=program is None)

    def _is_explained(self, breakdown: Breakdown) -> bool:
        return breakdown.crash is not None and self._policy.accepts_crash(breakdown.crash)

    async def _use_cluster(self, program: Program | None) -> None:
        """Start the cluster, repeat ``program`` or search if it is None, then save the logs and stop the cluster."""
        try:
            if not await self._start():
                return
            record_settings(self.cluster, self._result)
            await self._choose_steps(program)
            if not self._tally.drawn:  # only now is it certain that a new folder stays
                make_latest_beside(self._folder)
            with self._stop.on_signals(), tempfile.TemporaryDirectory() as home:
                set_hypothesis_home_dir(home)  # otherwise Hypothesis writes into the working directory
                self._connect(self._watched)
                self._search.began = machine_clock.monotonic() - self._earlier.took_s
                if program is None:
                    self._save()  # other commands open the folder by its tally, also after a kill in the first batch
                marks = contextlib.AsyncExitStack()
                try:
                    prefix, warn = self._prefix.encode(), self._result.warnings.append
                    await marks.enter_async_context(marking_keys(self._spec, self.cluster, prefix, warn))
                    await asyncio.to_thread(self._work, program)
                finally:
                    await self._watched.end_programs()
                    await marks.aclose()
                    if self._spec.docker is None:
                        self._result.warnings += await resolve_left_locks(self.cluster, self._access, self._prefix)
                    await self._watched.save_logs(unused_folder(self._folder, LOGS))
        except BaseException:
            with contextlib.suppress(OSError):
                self._folder.rmdir()  # if no program has run
            raise
        finally:
            with self._stop.on_signals():
                await self._watched.stop()

    async def _start(self) -> bool:
        """Start the cluster. Return False if the time of ``explore`` ends first."""
        cut_off = self._stop.cut_off
        try:
            start = self._watched.start(self._say_progress)
            await unless_stopped(start, lambda: "the time is over" if cut_off.cuts(str) else "", lambda: None)
        except EnvironmentFailure:
            if not cut_off.has_cut:
                raise
        return not cut_off.has_cut

    def _proof_in_work(self) -> str:
        is_busy = self._watched.breakdowns or self._search.is_shrinking
        return "a program has failed, and is being confirmed and shrunk" if is_busy else ""

    async def _left_out(self) -> dict[str, str]:
        return left_out(self._result.versions, own_cluster=self._is_ours, vouched=self._vouched)

    async def _choose_steps(self, program: Program | None) -> None:
        self._result.versions = await versions_of(self.cluster, self._access)
        self._result.left_out |= await self._left_out()
        if program and (missing := program.kinds.intersection(self._result.left_out)):
            kind = min(missing)
            raise MissingCallError(f"the program needs {kind}, which is left out: {self._result.left_out[kind]}")

    def _work(self, program: Program | None) -> None:
        if program:
            self._search.repeat(program)
        else:
            self._end = min(self._end, machine_clock.monotonic() + self._spec.time_limit_s)
            self._search.explore(self._left_s())

    def _left_s(self) -> float:
        return self._end - machine_clock.monotonic()

    def _must_stop(self) -> bool:
        return self._stop.requested or bool(self._watched.breakdowns or self._result.failure)

    def _run(self, programs: Sequence[Program], faults: ProgramFaults | None = None) -> list[Trace | None]:
        """Run programs from the search's thread, append their traces to ``programs.jsonl``, and return the traces."""
        return asyncio.run_coroutine_threadsafe(self._run_and_confirm(programs, faults), self._loop).result()

    async def _run_and_confirm(self, programs: Sequence[Program], faults: ProgramFaults | None) -> list[Trace | None]:
        batch = partial(self._run_and_record, programs, self._search.is_batch_over)
        if faults:
            traces, injected = await faults.during(batch, self._folder)
            self._result.add_faults(injected.verified)
            self._result.failure = self._result.failure or injected.failure
        else:
            traces = await batch()
        if self._spec.docker is None or self._must_stop():  # elsewhere, other clients may resolve locks
            return traces
        probed = ProbedCluster(lambda: self.cluster.pd_addresses, self._access)
        confirmed = await confirm_lost_locks(traces, self._run_and_record, probed)
        self._record([trace for trace in confirmed.values() if trace.is_calm])  # their first lines lack the proof
        return [confirmed.get(at, trace) for at, trace in enumerate(traces)]

    async def _run_and_record(
        self, programs: Sequence[Program], is_over: Callable[[], bool] = lambda: False
    ) -> list[Trace | None]:
        errors = self._interpreters.errors.total()
        traces = await self._watched.run(programs, lambda: self._must_stop() or is_over())
        if is_over():  # programs begin in order, and each one ends with a trace or an error
            del traces[sum(map(bool, traces)) + self._interpreters.errors.total() - errors :]
        self._result.failure = self._result.failure or self._watched.failure
        self._record(traces)
        return traces

    def _record(self, traces: Sequence[Trace | None]) -> None:
        try:
            with (self._folder / TRACES).open("ab") as file:
                file.write(msgspec.json.Encoder().encode_lines([trace for trace in traces if trace]))
        except OSError as error:
            self._result.failure = f"cannot record the programs: {error.strerror}"

    def _trials(self, breakdown: Breakdown) -> CrashTrials:
        return CrashTrials(breakdown, self._new_cluster, self._connect)

    async def _seek_program(self, breakdown: Breakdown, *, shrinks: bool) -> None:
        """Add a finding with the program that causes a breakdown, or else a warning."""
        say(f"{breakdown.describe()}; looking for the program on new clusters")
        found_s = round(self._search.age_s, 1)
        trials, suspects, what = self._trials(breakdown), self._watched.suspects, "crash" if breakdown.crash else "hang"
        shrink_s = self._time_to_shrink(breakdown) if shrinks else math.inf
        finding = await trials.seek(
            suspects, self._say_progress, lambda: self._stop.requested, shrinks=shrinks, shrink_s=shrink_s
        )
        self._search.shrink_left_s = max(0.0, self._search.shrink_left_s - (self._search.age_s - found_s))
        if finding:
            finding.found_s = found_s
            await self._add_breakdown(finding)
        if trials.failure:
            self._result.warnings.append(f"shrinking the {what} ended early: {trials.failure}")
        elif not finding and not self._stop.requested:
            self._result.warnings.append(f"none of the latest programs caused the {what} again when it ran alone")

    def _time_to_shrink(self, breakdown: Breakdown) -> float:
        if not (self.goes_on_after_crash or self._policy.is_round):  # the crash has ended the search
            return math.inf
        crash = breakdown.crash and resembled_crash(Crash.of(breakdown.crash).facts.message, self._result.versions)
        return self._policy.time_for_breakdown(self._search.shrink_left_s, resembles_known=bool(crash))

    async def _add_breakdown(self, finding: FuzzFinding) -> None:
        finding.recognised = self._recognise(finding.trace, finding.violation)
        self._search.add_breakdown(finding)

    def _recognise(self, trace: Trace, violation: Violation) -> Recognition | None:
        return recognise_program(trace.program, trace.outcomes, violation, self._result.versions, self._result.client)

    def _keep(self, finding: FuzzFinding) -> None:
        """Write the files of a finding at once: the search may go on for hours."""
        if rests_on_time(finding.anomaly):  # its program has just failed several times
            finding.crowding = crowding_during(self._machine, time.time_ns() - 60 * SECOND, time.time_ns())
        say(f"found: {ListedFinding(finding.listed_as(), ExitCode.ANOMALY, '').sentence}")
        self._folders.write(finding)

    def _update_tally(self) -> None:
        """Add what the cluster and the interpreters have counted to the counts of earlier sessions."""
        result, earlier = self._result, self._earlier
        result.took_s = round(self._search.age_s, 1)
        result.crowding = result.crowding or crowding_in(self._machine)
        result.median_s = round(statistics.median(self._tally.seconds or [0]), 3)
        result.errors = dict(Counter(earlier.errors) + self._interpreters.errors)
        result.crashes, result.crash_facts = earlier.crashes, earlier.crash_facts
        result.add_crashes(map(Crash.of, self._watched.crashes))
        self._tally.client_ended |= self._interpreters.has_crashed

    def _save(self) -> None:
        self._update_tally()
        try:
            write_tally(self._folder, self._tally)
        except EnvironmentFailure as error:
            self._result.failure = self._result.failure or str(error)

    def _concluded(self) -> FuzzResult:
        """Return a copy of the result with a verdict. The tally has no verdict, because ``--known`` may change."""
        result = copy.deepcopy(self._result)
        result.interrupted = self._stop.requested
        if stuck := self._tally.stuck_by_chance:
            result.warnings.append(f"a call stayed open in {count(stuck, 'program')}, but not repeatably")
        result.conclude(
            self._policy.known,
            client_ended=self._tally.client_ended,
            only_new=self._spec.only_new,
            is_continued_after_crash=self.goes_on_after_crash or not self._watched.crashes,
            missed=() if self._policy.is_round else missed_options(self._spec, result, has_feed=self._has_feed),
        )
        return result


def missed_options(options: RunOptions, result: FuzzResult, *, has_feed: bool = False) -> list[str]:
    """Return each named nemesis without a verified fault, and the change feed if no program subscribed."""
    verified = names_of(kind for kind, times in result.faults.items() if times)
    missed = [f"--nemesis {name}" for name in NemesisOption.of(options.nemesis).named if name not in verified]
    return [*missed, "--change-feed"] if has_feed and not result.subscriptions else missed
