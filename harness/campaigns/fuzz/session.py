"""One use of ``fuzz``: starts the cluster and the interpreters, lets the search use them, and keeps its findings."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import itertools
import secrets
import shutil
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from hypothesis.configuration import set_hypothesis_home_dir

from quorumquake.checkers.shipped.programs import recognise_program
from quorumquake.checkers.store.programs import Violation
from quorumquake.cluster.api import Cluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program, client_version
from quorumquake.cluster.tikv.clients.client_go.interpreter import Interpreters
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.pd_api import PdApi, PdError
from quorumquake.cluster.tikv.probes import ProbedCluster
from quorumquake.harness.campaigns.fuzz.calls import left_out
from quorumquake.harness.campaigns.fuzz.calm import confirm_lost_locks
from quorumquake.harness.campaigns.fuzz.crashes import CrashTrials, crash_finding, shrink_crash
from quorumquake.harness.campaigns.fuzz.faults import ProgramFaults
from quorumquake.harness.campaigns.fuzz.policy import ShrinkPolicy
from quorumquake.harness.campaigns.fuzz.search import FuzzSearch
from quorumquake.harness.campaigns.fuzz.tally import TRACES, FuzzTally, write_finding, write_result
from quorumquake.harness.campaigns.fuzz.watched import WatchedCluster, describe_exit
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.config.command_options import FuzzOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.steps import Program, Trace
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import LOGS, make_latest_beside
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.system.signals import StopRequest
from quorumquake.reports.console import say
from quorumquake.reports.fuzz_result import FuzzFinding, FuzzResult

_FOR_BUG_REPORTS: Final = ("git_hashes", "machine", "settings")  # of the description of a cluster


class MissingCallError(UsageError):
    """A program has a kind of step that this cluster must not get."""


class FuzzSession:
    """Adds to a tally what one cluster shows. ``policy`` has the entries of ``--known``.

    The cluster runs in the event loop. The search runs in a thread, because Hypothesis does not await.
    """

    def __init__(self, spec: RunSpec, options: FuzzOptions, tally: FuzzTally, policy: ShrinkPolicy) -> None:
        self._spec = spec
        self._access = Access.of(spec)
        self._policy = policy
        self._vouched = options.vouched
        self._is_ours = spec.cluster_choice.owned
        self._prefix = f"qq/fuzz/{time.time_ns():x}{secrets.token_hex(2)}/"
        self._watched = self._new_cluster(spec.concurrency)
        self.cluster: Cluster = self._watched.cluster
        self._interpreters = self._watched.interpreters
        self._stop = StopRequest(patient=True)
        self._tally = tally
        self._result = tally.result
        self._earlier = copy.copy(tally.result)  # what the earlier sessions of a continued search have counted
        self._result.failure = ""
        self._search = FuzzSearch(self._run, self._must_stop, say, self._keep, tally, self._recognise, self._save)
        self._search.policy = policy
        if spec.nemesis:
            self._interpreters.expects_faults = True
            faults = ProgramFaults(spec, self.cluster, self._interpreters.borders, self._result)
            self._search.run_with_faults = partial(self._run, faults=faults)

    def carry_out(self, folder: Path, program: Program | None) -> FuzzResult:
        """Repeat ``program``, or search if it is None. Return the result, and write it into ``folder``."""
        self._folder = folder
        self._result.locate(folder)
        unshrunk = {each.folder for each in self._result.findings if not each.is_shrunk}
        self.cluster.run(self._carry_out(program))
        self._update_tally()
        if program is None:
            self._save()
        result = self._concluded()
        write_result(folder, result)
        for replaced in unshrunk - {each.folder for each in result.findings}:
            shutil.rmtree(replaced, ignore_errors=True)
        return result

    def _new_cluster(self, lanes: int = 1) -> WatchedCluster:
        cluster = make_cluster(self._spec)
        return WatchedCluster(cluster, Interpreters(build_program(say), self._prefix, lanes, own_cluster=self._is_ours))

    def _connect(self, watched: WatchedCluster) -> None:
        watched.interpreters.connect(watched.cluster.pd_addresses, self._access, self._folder / "client.log")

    async def _carry_out(self, program: Program | None) -> None:
        """Use the cluster. After a crash, look for its program on further clusters, if we can create them."""
        self._loop = asyncio.get_running_loop()
        await self._use_cluster(program)
        if self._watched.crashes and program:
            self._add_crash(crash_finding(program, self._watched.crashes[0], 1, 1))
        elif self._spec.docker is not None and not all(map(self._policy.accepts_crash, self._watched.crashes)):
            with self._stop.on_signals():
                await self._shrink_crash(self._watched.crashes[0])

    async def _use_cluster(self, program: Program | None) -> None:
        """Start the cluster, repeat ``program`` or search if it is None, then save the logs and stop the cluster."""
        try:
            await self.cluster.start(self._interpreters.borders, say)
            self._record_settings()
            await self._choose_steps(program)
            if not self._tally.drawn:  # only now is it certain that a new folder stays
                make_latest_beside(self._folder)
            with self._stop.on_signals(), tempfile.TemporaryDirectory() as home:
                set_hypothesis_home_dir(home)  # otherwise it leaves a folder in the current one
                self._connect(self._watched)
                self._search.began = time.monotonic() - self._earlier.took_s
                try:
                    await asyncio.to_thread(self._work, program)
                finally:
                    await self._interpreters.close()
                    await self._resolve_locks()
                    await self.cluster.save_logs(self._unused_folder(LOGS))
        except BaseException:
            with contextlib.suppress(OSError):
                self._folder.rmdir()  # if no program has run
            raise
        finally:
            with self._stop.on_signals():
                await self.cluster.stop()

    def _unused_folder(self, name: str) -> Path:
        """Return ``name``, or else ``name-2`` and so on, so that a continued search overwrites nothing."""
        paths = (self._folder / (name if number == 1 else f"{name}-{number}") for number in itertools.count(1))
        return next(path for path in paths if not path.exists())

    def _record_settings(self) -> None:
        described = self.cluster.describe()
        self._result.client = client_version()
        self._result.warnings = list(dict.fromkeys([*self._result.warnings, *described.get("release_warnings", ())]))
        self._result.servers = {name: described[name] for name in _FOR_BUG_REPORTS if name in described}
        self._result.added_settings = described.get("added_settings", [])
        self._result.overridden_settings = described.get("overridden_settings", [])
        self._result.overridden_pd_settings = described.get("overridden_pd_settings", [])

    async def _choose_steps(self, program: Program | None) -> None:
        api = PdApi(self.cluster.pd_addresses, access=self._access)
        try:
            versions = sorted({store.version for store in await api.stores() if store.state != "Tombstone"})
        except PdError as error:
            raise EnvironmentFailure(f"cannot ask PD for the versions of the stores: {error}") from None
        finally:
            await api.close()
        self._result.versions = versions
        self._result.left_out |= left_out(versions, own_cluster=self._is_ours, vouched=self._vouched)
        if program and (missing := program.kinds.intersection(self._result.left_out)):
            kind = min(missing)
            raise MissingCallError(f"the program needs {kind}, which is left out: {self._result.left_out[kind]}")

    def _work(self, program: Program | None) -> None:
        if program:
            self._search.repeat(program)
        else:
            self._search.explore(self._spec.time_limit_s)

    def _must_stop(self) -> bool:
        return self._stop.requested or bool(self._watched.crashes or self._result.failure)

    def _run(self, programs: Sequence[Program], faults: ProgramFaults | None = None) -> list[Trace | None]:
        """Run programs from the search's thread, append their traces to ``programs.jsonl``, and return the traces."""
        return asyncio.run_coroutine_threadsafe(self._run_and_confirm(programs, faults), self._loop).result()

    async def _run_and_confirm(self, programs: Sequence[Program], faults: ProgramFaults | None) -> list[Trace | None]:
        async with faults.in_force(self._folder) if faults else contextlib.nullcontext():
            traces = await self._run_and_record(programs, self._search.is_batch_over)
        if self._spec.docker is None or self._must_stop():  # on another cluster, other clients may resolve locks
            return traces
        probed = ProbedCluster(lambda: self.cluster.pd_addresses, self._access)
        confirmed = await confirm_lost_locks(traces, self._run_and_record, probed)
        self._record([each for each in confirmed.values() if each.is_calm])  # their first lines lack the proof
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

    async def _shrink_crash(self, crash: ServerExit) -> None:
        """Add a finding with the program that causes a crash, or else a warning."""
        say(f"{crash.describe()}; looking for the program on new clusters")
        found_s = round(time.monotonic() - self._search.began, 1)
        trials = CrashTrials(self._new_cluster, self._connect)

        def crashes_of(program: Program) -> list[ServerExit]:
            crashes = asyncio.run_coroutine_threadsafe(trials.crashes_of(program), self._loop).result()
            if crashes:
                say(f"a program of {count(len(program.steps), 'step')} crashes a server")
            return crashes

        def must_stop() -> bool:
            return self._stop.requested or bool(trials.failure)

        try:
            finding = await asyncio.to_thread(shrink_crash, crash, self._watched.suspects, crashes_of, must_stop)
        finally:
            await trials.close()
        if finding:
            finding.found_s = found_s
            self._add_crash(finding)
        if trials.failure:
            self._result.warnings.append(f"shrinking the crash ended early: {trials.failure}")
        elif not finding and not self._stop.requested:
            self._result.warnings.append("none of the latest programs caused the crash again when it ran alone")

    def _add_crash(self, finding: FuzzFinding) -> None:
        finding.recognised = self._recognise(finding.trace, finding.violation)
        self._search.add(finding)

    def _recognise(self, trace: Trace, violation: Violation) -> Recognition | None:
        return recognise_program(trace.program, trace.outcomes, violation, self._result.versions, self._result.client)

    async def _resolve_locks(self) -> None:
        """Resolve the locks of abandoned transactions, if the cluster stays."""
        if self._spec.docker is None:
            stores = GoStores(self.cluster.pd_addresses, access=self._access)
            try:
                if warning := await stores.open().resolve_left_locks(self._prefix):
                    self._result.warnings.append(warning)
            finally:
                await stores.close()

    def _keep(self, finding: FuzzFinding) -> None:
        """Write the files of a finding at once: the search may go on for hours."""
        say(f"found: {finding.signature}")
        taken = {each.folder for each in self._result.findings}
        paths = (self._folder / f"finding-{number}" for number in itertools.count(1))
        finding.folder = str(next(path for path in paths if str(path) not in taken))
        write_finding(finding, own_cluster=self._is_ours)

    def _update_tally(self) -> None:
        """Add what the cluster and the interpreters have counted to the counts of earlier sessions."""
        result, earlier = self._result, self._earlier
        result.took_s = round(time.monotonic() - self._search.began, 1)
        result.median_s = round(statistics.median(self._tally.seconds or [0]), 3)
        result.errors = dict(Counter(earlier.errors) + self._interpreters.errors)
        result.crashes = list(dict.fromkeys([*earlier.crashes, *map(describe_exit, self._watched.crashes)]))
        self._tally.client_ended |= self._interpreters.has_crashed

    def _save(self) -> None:
        self._update_tally()
        try:
            write_tally(self._folder, self._tally)
        except EnvironmentFailure as error:
            self._result.failure = self._result.failure or str(error)

    def _concluded(self) -> FuzzResult:
        """Return a copy of the result with its verdict. The tally has none, because ``--known`` may change."""
        result = copy.deepcopy(self._result)
        result.interrupted = self._stop.requested
        if stuck := self._tally.stuck_by_chance:
            result.warnings.append(f"a call stayed open in {count(stuck, 'program')}, but not repeatably")
        result.conclude(
            self._policy.known,
            client_ended=self._tally.client_ended,
            only_new=self._spec.only_new,
            is_continued_after_crash=not self._watched.crashes,
        )
        return result
