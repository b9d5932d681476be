"""Joins the probes, the operation ``settle``, their checkers and their section of the report to a run."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.stalls import settling
from quorumquake.checkers.stalls.checker import NAME, StallChecker
from quorumquake.checkers.stalls.explain import name_of, summary_of
from quorumquake.cluster.api.stalls import Probes
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, describe
from quorumquake.harness.core.generators import at_times, observed, on_nemesis, phases
from quorumquake.harness.core.interfaces import Checker, Generator, Workload
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import BackgroundTask, CheckCase, Features, NemesisOps, Phase, Stage
from quorumquake.harness.feature.rare_hooks import LimitsSafePoint, OpensRecorder, PreparesCluster, ProvesStalls
from quorumquake.harness.feature.services import KeepsColdKeys, NeedsSettling, TimesLoad, needs_settling
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.stalls.probes import PROBES, Begin, End, Subject
from quorumquake.harness.records.stalls.settling import SweptLock
from quorumquake.harness.stalls.first_look import FirstLookProbe, WaitNotice
from quorumquake.harness.stalls.locks import LockProbe
from quorumquake.harness.stalls.prober import Prober, ProbeRecord
from quorumquake.harness.stalls.steps import PATIENCE, settle
from quorumquake.harness.stalls.surroundings import FaultWatch, KeyWatch, creates_cluster, show_live, watches
from quorumquake.harness.stalls.watch import Watch
from quorumquake.harness.stored.exits import read_exits
from quorumquake.nemesis.registry import NEMESES
from quorumquake.workloads.parts.registry import prefix_of
lazy from quorumquake.cluster.sim.bugs.catalogue import BUGS
lazy from quorumquake.cluster.tikv import releases
lazy from quorumquake.cluster.tikv.access import Access
lazy from quorumquake.cluster.tikv.clients.client_go import build
lazy from quorumquake.cluster.tikv.table_rows import stored, stored_prefix
lazy from quorumquake.harness.workers.own_client import own_clients, own_probes


class Stalls(RecordedCheck, ProvesStalls, NeedsSettling, PreparesCluster, LimitsSafePoint):
    """The check for stalls. ``settle`` follows the final reads, so these reads still meet what the faults have left.

    If the probes themselves fail, the run goes on without them. The verdict is then unknown.
    """

    stage = Stage.OPERATIONS
    after = (OpensRecorder, KeepsColdKeys)  # these add to the final phase, and ``settle`` needs no open transaction
    record = PROBES
    switch = "probes"
    judges_in_progress = True
    _is_omitted = False

    def __init__(self, features: Features) -> None:
        super().__init__(features)
        self.needs_settling = watches(self.spec) or needs_setup(self.spec.nemesis, Setup.SETTLING)

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return watches(spec) or spec.docker is not None

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        """Turn the probes on for a planted bug that only they can see. Without one, the simulation never stalls."""
        if not given.get("bug"):
            return {}
        bug = BUGS.get(given["bug"])
        return {"probes": True} if bug and bug.options.get("probes") else {}

    @property
    def _creates_cluster(self) -> bool:
        return creates_cluster(self.spec)

    @property
    def _prefix(self) -> bytes:
        """The prefix of the keys that the probes may write."""
        return b"" if self._creates_cluster else stored_prefix(prefix_of(self.run.workload))

    @property
    def _looks_first(self) -> bool:
        """Whether ``settle`` begins without writes. That takes time, which would change the history of each seed."""
        return not self.spec.simulated

    def refuse(self, workload: Workload) -> None:
        if not self.spec.simulated and not self.spec.cluster_choice.real_tikv:
            raise UsageError("--probes needs a cluster of TiKV: omit it")
        if not self._creates_cluster and not prefix_of(workload):
            raise UsageError(f"--probes writes only below the keys of the workload, and {self.spec.workload} has none")

    # The run.

    def join(self) -> bool:
        return (needs_settling(self.features) or self._settles_by_default()) and self._prepare()

    def _settles_by_default(self) -> bool:
        """Return whether the new servers must recover from all faults of the run. A drill measures that itself."""
        is_promised = not any(NEMESES[name].beyond_assumptions for name in self.spec.nemesis)
        return is_promised and not self.features.find(TimesLoad)

    async def before_set_up(self, split_keys: Sequence[bytes]) -> None:
        """Omit the default probes if a store is too old, because the guarantees of its replicas are unknown."""
        if not needs_settling(self.features) and releases.older_store(self.run.cluster.describe(), releases.OLDEST):
            self._is_omitted = True
            self.run.warn("this release is too old for the check for stalls")

    async def judge_start(self, clock: Clock, record: Callable[[Op], Op]) -> None:
        if not self._creates_cluster or not self._prepare():
            return
        self.run.watcher.step("probing the regions, which did not get ready")
        async with self.during_run():
            if self._probes is not None:
                self._prober = Prober(self._probes, self._record, clock, self._conditions, self._prefix)
                invoked = record(Op(-1, clock.now(), NEMESIS, INFO, SETTLE, {}))
                record((await self._settle(invoked, has_run=False)).replace(time=clock.now()))

    def _prepare(self) -> bool:
        """Initialise the state of the probes. Return False, with a warning, if Go is missing."""
        if not self.spec.simulated and not build.is_available():
            self.run.warn(f"without Go {build.needed_go()}, the run cannot verify that regions and locks settle")
            return False
        self._faults = FaultWatch()
        self._conditions = partial(self._faults.conditions_in, self.run)
        self._keys = KeyWatch(self.run.workload, follows_failures=not self.spec.through_tidb)  # TiDB may be down
        self._prober: Prober | None = None
        self._watching = asyncio.Lock()
        self._is_settling = False
        self._shown: dict[Subject, int] = {}  # the start of the last stall on the live page
        self._safe_point = 0
        self._failure = ""
        return True

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        self._probes = None
        if self._is_omitted:
            yield
            return
        async with contextlib.AsyncExitStack() as stack:
            self._record = self._open_record(stack)
            with self._noting_failure():
                self._probes = await self._open_probes(stack)
            if watches(self.spec):
                self.run.watcher.say(f"the bound for stalls is {self._record.begin.timers.describe()}")
            try:
                yield
            finally:
                if self._prober is not None:
                    await self._prober.forget_requests()
                with contextlib.suppress(OSError):  # the checker misses this entry
                    self._record.add(End(self._failure))

    def _open_record(self, stack: contextlib.AsyncExitStack) -> ProbeRecord:
        timers = facilities_of(self.run.cluster).timers()
        begin = Begin(timers, timers.bound_ms, knows_faults=self._creates_cluster)
        syncs = self.run.folder is not None and not self.spec.simulated
        return ProbeRecord(begin, stack.enter_context(self.run.writer(PROBES)), syncs=syncs)

    async def _open_probes(self, stack: contextlib.AsyncExitStack) -> Probes:
        if simulated := facilities_of(self.run.cluster).probes:
            return simulated()
        start = prefix_of(self.run.workload)
        keys = (stored(start), stored(start[:-1] + b"0")) if self._prefix else (b"", b"")  # "0" follows "/"
        return await stack.enter_async_context(own_probes(self.run, keys=keys))

    @contextlib.contextmanager
    def _noting_failure(self) -> Iterator[None]:
        try:
            yield
        except (EnvironmentFailure, OSError) as error:
            self._failure = self._failure or f"the probes failed: {describe(error)[0]}"

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        if self._probes is None:
            return None
        self._prober = Prober(self._probes, self._record, clock, self._conditions, self._prefix)
        return self._watch(self._prober) if watches(self.spec) else None

    async def _watch(self, prober: Prober) -> None:
        cold = self.features.find(KeepsColdKeys)
        lone_key = cold.lone_key if cold else None
        watch = Watch(prober, self._keys, stored_prefix(prefix_of(self.run.workload)), lone_key, self._is_under_fault)
        async with self._watching:
            with self._noting_failure():
                while not self._is_settling:
                    await prober.sweep(watch.probe)
                    self._show_stalls(prober)

    def _show_stalls(self, prober: Prober) -> None:
        """Show each newly proved stall of the servers. The library's own need not count."""
        found = FoundAnomalies()
        for subject, stall in prober.stalls.current.items():
            is_certain = stall.proof and stall.last.kind != "library" and self._creates_cluster
            if is_certain and self._shown.get(subject) != stall.start:
                self._shown[subject] = stall.start
                found.add_timed(name_of(stall), f"{summary_of(stall)}.", stall.start, stall.end)
        show_live(self.run, found.anomalies)

    def _is_under_fault(self) -> bool:
        """Return whether a fault is in force. The nemesis lists one before its injection is complete."""
        return bool(self.run.nemesis and self.run.nemesis.in_force()) and not self._faults.is_starting

    def proof_in_work(self) -> str:
        has_failure = self._is_settling and self._prober is not None and self._prober.stalls.current
        return "a probe has failed, and only its deadline can prove a stall" if has_failure else ""

    def limit_safe_point(self, ts: int) -> int:
        self._safe_point = max(self._safe_point, ts)
        return ts

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "all":  # unlike ``observe``, this does not wait until the entries of all processes are in order
            return observed(generator, lambda op: (self._faults if op.process == NEMESIS else self._keys).observe(op))
        if phase == "final" and self._creates_cluster and not self._is_omitted:
            return phases(generator, on_nemesis(at_times([(0, Op(-1, 0, NEMESIS, INFO, SETTLE, {}))])))
        return generator

    def nemesis_ops(self) -> NemesisOps:
        return {SETTLE: self._settle} if self._creates_cluster else {}

    async def _settle(self, op: Op, *, has_run: bool = True) -> Op:
        self._is_settling = True
        if not needs_settling(self.features) and (down := _down_for_good(self.run.folder)):
            self._failure = f"{down[0]} had ended, and did not start again"
            return op.replace(error=self._failure)
        async with self._watching, contextlib.AsyncExitStack() as stack:
            with self._noting_failure():
                if self._prober is not None:
                    self._prober.hurries = not self.spec.simulated  # a simulation does not wait
                    notice = WaitNotice(self.run.watcher.say, self._prober.clock, self._prober.bound_ns)
                    if has_run and self._looks_first:
                        await self._prober.probes.cancel_orders()
                        ended = partial(_down_for_good, self.run.folder)
                        await FirstLookProbe(self._prober, notice, PATIENCE, ended).look()
                    locks = await self._open_locks(stack)
                    keys, end_key = self._keys.keys(), Access.of(self.spec).end_key
                    result = await settle(self._prober, notice, locks, keys, self._safe_point, end_key=end_key)
                    return op.replace(value=msgspec.to_builtins(result))
        return op.replace(error=self._failure)

    async def _open_locks(self, stack: contextlib.AsyncExitStack) -> LockProbe:
        """Return the sweeper of all locks, with a new client of client-go that no fault has touched."""
        if self.spec.simulated or self.spec.uses_raw:
            return LockProbe(_no_locks)
        stores = await stack.enter_async_context(own_clients(self.run))
        return LockProbe(stores.open().sweep_locks)

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        own: list[Checker] = []
        # The runs of earlier versions have no probes.
        folder = case.folder
        if watches(self.spec) or (folder and (PROBES.path(folder).exists() or settling.had_probes(case.history))):
            own.append(StallChecker(PROBES.read(folder, case.history.attachments)))
        if SETTLE in case.history.f_names:
            own.append(Invariant(settling.NAME, settling.find_stuck_locks, settling.describe_settling))
        return own

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Replace the unknown verdicts by a warning if only the default chose the probes, and a server was gone."""
        if needs_settling(self.features) or SETTLE not in case.history.f_names or not _down_for_good(case.folder):
            return results
        if failure := next((op.error for op in case.history.nemesis_ops() if op.f == SETTLE and op.error), None):
            own = (NAME, settling.NAME)
            results.verdicts = [
                verdict for verdict in results.verdicts if verdict.checker not in own or verdict.valid is False
            ]
            results.warnings.append(f"the run had no check for stalls, because {failure}")
        return results


def _down_for_good(folder: RunFolder | None) -> list[str]:
    """Return the servers that ended and did not start again. The checker of the servers judges that."""
    exits = read_exits(folder.exits) if folder else None
    return [server_exit.node for server_exit in exits or () if server_exit.restarted is None]


async def _no_locks() -> list[SweptLock]:
    return []
