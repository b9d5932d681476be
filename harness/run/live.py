"""The steps of a run in progress: it sets up the cluster and the clients, records the phases, and releases everything.

Clients of a simulated cluster run in this process, all others in client processes.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import partial
from typing import Any, Final

from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.library import prepare_library
from quorumquake.cluster.tikv.releases import require_modes
from quorumquake.harness.check.one_history import required_modes
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.config.capabilities.epochs import EpochOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import (
    EarlyStop,
    EnvironmentFailure,
    InconsistentData,
    QuorumquakeError,
    RegionsNotReady,
    UsageError,
)
from quorumquake.harness.core.interfaces import Client, Inspects, Watcher
from quorumquake.harness.core.interpreter import interpret
from quorumquake.harness.core.op import INCONSISTENT_DATA, INFO, NEMESIS, WORKLOAD_ERROR, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, Clock, Since
from quorumquake.harness.core.user_errors import explain
from quorumquake.harness.feature import Feature, Run, RunState, StopMode, wrapped_store
from quorumquake.harness.feature.rare_hooks import (
    Observer,
    ObservesEpochs,
    OpensRecorder,
    OpensStores,
    PreparesCluster,
    ProvesStalls,
    TakesSignals,
)
from quorumquake.harness.feature.services import collects_garbage
from quorumquake.harness.history.epoch_recorder import EpochRecorder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.recorder import MemoryRecorder, Recorder
from quorumquake.harness.history.run_folder import Journal, RunFolder
from quorumquake.harness.run.marks import marking_keys
from quorumquake.harness.run.phases import all_phases
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.scenario import Scenario, write_scenario
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.run.tasks import during_run, report_lost_errors, unless_stopped
from quorumquake.harness.system.signals import StopRequest
from quorumquake.harness.system.slot import current_slot
from quorumquake.harness.system.tuning import batch_scheduling
from quorumquake.harness.workers.pool import WorkerPool
from quorumquake.harness.workers.sequencer import sequenced
from quorumquake.nemesis.client import NemesisClient
from quorumquake.workloads.parts.registry import prefix_of, traits_of

DEADLINE_NS: Final = 10 * SECOND  # for each operation on a simulated cluster
REAL_DEADLINE_NS: Final = 20 * SECOND  # on others, where waiting for a lock takes up to 13 s
HEAL_S: Final = 10.0  # after an alarm, for the faults of a cluster that is removed afterwards
BUSY_WITH_PAYMENTS: Final = 12  # clients; the others are a reserve, for which tikv-client needs no further processes


class LiveRun:
    """A run in progress. Without a folder it keeps the history in memory, which only a simulated cluster allows.

    Attributes:
        interrupted: whether the user stopped it.
        failure: the error that stopped it.
        features: those that take part in it.
        joined: see ``Run.joined``.
        warnings: sentences for the results.
        attachments: see ``Run.writer``.
        scenario: see ``Run.save_scenario``.
    """

    def __init__(self, plan: Plan, folder: RunFolder | None, watcher: Watcher) -> None:
        spec = plan.spec
        cluster = plan.cluster
        workload = plan.workload
        self._spec = spec
        self._cluster = cluster
        self._workload = workload
        self._folder = folder
        self._watcher = watcher
        self._hosts = facilities_of(cluster).hosts
        self._failure_in_cluster = facilities_of(cluster).failure
        self.interrupted = False
        self.failure: Exception | None = None
        self.scenario: Scenario | None = None
        self._stop = StopRequest(
            patient=not cluster.deterministic,
            is_taken=lambda: any(feature.take_signal() for feature in self.joined(TakesSignals)),
            proof=lambda: "".join(feature.proof_in_work() for feature in self.joined(ProvesStalls)),
        )
        features = features_of(spec)
        self._wrappers = features.having(Feature.wrap_store)
        self._pool = None
        self._marks = contextlib.AsyncExitStack()
        if cluster.pd_addresses or facilities_of(cluster).recipe:  # a client can hang, crash or be killed
            assert folder is not None
            self._pool = _make_pool(plan, folder, self._wrappers, collects_garbage(features))
        self._state = RunState(got_signal=lambda: self._stop.requested, save_scenario=self._save_scenario)
        self.warnings = self._state.warnings
        self.attachments = self._state.attachments
        self._run = Run(features, cluster, workload, plan.schedule, folder, watcher, self._pool, self._state)
        self.joined = self._run.joined
        self.features = self._state.joined = features.join(self._run)
        self._observers = [feature.observe for feature in features.having(Feature.observe) if feature in self.features]
        self._journal = None if folder is None else Journal(folder.journal)
        self._sequenced_until = 0  # with client processes, the history is complete until this time
        self.recorder = self._open_recorder(plan)
        nemesis_ops = {name: perform for feature in self.features for name, perform in feature.nemesis_ops().items()}
        has_faults = plan.selection.kinds or plan.schedule.drill or spec.keeps_times
        if has_faults or nemesis_ops or isinstance(workload, Inspects):
            self._state.nemesis = NemesisClient(
                cluster,
                plan.schedule,
                workload.keys(),
                workload.split_keys(),
                None if cluster.deterministic else self._journal,  # real faults outlive this process
                clients=self._pool or facilities_of(cluster).service,
                requests=self._pool.requests if self._pool else None,
                others=nemesis_ops,
                keeps_times=spec.keeps_times,
                watch=self._run.watch,
            )

    # The steps.

    async def set_up(self) -> None:
        """Start the cluster and the clients, and write the initial values. Raises EnvironmentFailure."""
        splits = self._workload.split_keys()
        if self._pool is not None:
            report_lost_errors(self._fail, self._run.warn)  # the loop of the simulated cluster raises such errors
            try:
                await unless_stopped(self._start_processes(self._pool, splits), self._why_not_begin, self._watcher.tick)
            except InconsistentData as error:
                clock, _ = self._start_clock()
                for notes in (None, {INCONSISTENT_DATA: str(error)}):  # the invocation and the completion
                    self.recorder.record(Op(-1, clock.now(), NEMESIS, INFO, "preparation", {}, ext=notes))
                raise EnvironmentFailure(f"the set-up met inconsistent data: {error}") from None
            return
        await self._cluster.start(splits)
        store = self._cluster.store("setup")
        try:
            await self._workload.setup(wrapped_store(self._wrappers, store))
        finally:
            await store.close()

    async def run_phases(self) -> None:
        """Carry out and record all operations. Raises EnvironmentFailure if the history cannot be written."""
        run = self._run
        pool = self._pool
        async with during_run(self.features, self._start_clock) as clock, self._recording() as record:
            outcome = await interpret(
                clock=clock,
                generator=all_phases(run, self.features),
                open_client=self._open_client if pool is None else pool.open_client,
                nemesis=run.nemesis,
                nemesis_threads=run.nemesis.threads if run.nemesis else 0,
                concurrency=self._spec.concurrency,
                record=record,
                streams=Streams(self._spec.seed).below("test"),
                deadline_ns=DEADLINE_NS if pool is None else pool.patience_ns,
                should_stop=partial(self._should_stop, clock),
                observe=self._watcher.observe,
            )
        current_slot().end_test()
        self.interrupted = outcome.interrupted and not run.is_stopping(StopMode.ENOUGH) and not self._alarm

    async def release(self) -> None:
        """Undo the faults that are still in force, save the logs of the nodes, and stop the cluster."""
        try:
            if self._pool is not None:
                self._watcher.step("saving the logs and releasing the cluster")
            if self._run.nemesis is not None:
                is_late = self._alarm or self._stop.cut_off.has_cut
                is_hurried = is_late and self._spec.cluster_choice.new_servers  # its faults end with it
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._run.nemesis.close(), HEAL_S if is_hurried else None)
            if self._pool is not None:
                await self._pool.close()
                await self._marks.aclose()
            if self._folder is not None:
                with contextlib.suppress(OSError):  # a full disk must not keep the cluster running
                    await self._cluster.save_logs(self._folder.logs)
        finally:
            await self._cluster.stop()

    @property
    def got_signal(self) -> bool:
        """Whether the user asked to stop, even if that was too late to cut the history short."""
        return self._stop.requested

    def record(self, steps: Coroutine[Any, Any, None]) -> None:
        """Run ``steps`` on the cluster's event loop, then close the files. With a folder, Ctrl-C stops the run cleanly.

        Raises:
            Exception: any error before the first operation; in a run without a folder, also later ones. The folder
                stays only if it has logs.
        """
        folder = self._folder
        stop = self._stop
        try:
            with contextlib.ExitStack() as stack:
                stack.enter_context(stop.on_signals() if folder else contextlib.nullcontext())
                stack.enter_context(batch_scheduling() if self._pool else contextlib.nullcontext())
                self._cluster.run(steps)
            if reason := self._alarm or self._state.stops.get(StopMode.WIND_DOWN):
                self.failure = reason if isinstance(reason, EarlyStop) else EnvironmentFailure(reason)
        except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
            self.failure = explain(error, self._workload)
            self.interrupted = False
            if folder is None or not (self.recorder.ops or stop.requested):
                raise self._leave(self.failure) from self.failure.__cause__
        finally:
            self._close()
        if stop.requested and not self.recorder.ops:
            raise self._leave(KeyboardInterrupt())
        for warning in (self._state.stops.get(StopMode.ENOUGH), self.recorder.warning):
            if warning:
                self._run.warn(str(warning), first=True)

    def _close(self) -> None:
        """Close the journal, the recorder and then the features, even if one of them raises an error."""
        with contextlib.ExitStack() as stack:
            for feature in reversed(self.features):
                stack.callback(feature.close)
            stack.callback(self.recorder.close)
            if self._journal is not None:
                self._journal.close()

    def _leave(self, failure: BaseException) -> BaseException:
        """Clean up after a run that failed before its first operation, and return the error to raise.

        The folder is removed unless it has logs. Then the error, or a message, says where they are.
        """
        if (folder := self._folder) is None:
            return failure
        found = [log for log in (*folder.logs.glob("*.log"), folder.clients) if log.is_file() and log.stat().st_size]
        hint = f"see {found[0] if len(found) == 1 else folder.logs}"
        if not found:
            folder.remove()
        elif isinstance(failure, QuorumquakeError):
            text = str(failure)  # perhaps with the last lines of a log
            failure.args = (f"{text}\n{hint}" if "\n" in text else f"{text}; {hint}",)
        else:
            self._watcher.say(hint)
        return failure

    # The start.

    async def _start_processes(self, pool: WorkerPool, splits: Sequence[bytes]) -> None:
        step = self._watcher.step
        await asyncio.to_thread(
            prepare_library, self._spec.client, partial(asyncio.get_running_loop().call_soon_threadsafe, step)
        )
        opener = self._run.features.find(OpensStores)
        if self._spec.cluster_choice.new_servers and not opener:
            pool.warm_up(self._cluster.pd_addresses, facilities_of(self._cluster).routes, self._access())
        try:
            await self._cluster.start(() if opener else splits, step)
            recipe = await opener.prepare_stores(splits) if opener else facilities_of(self._cluster).recipe
        except RegionsNotReady:
            clock, _ = self._start_clock()
            for feature in self._run.features.all(ProvesStalls):
                await feature.judge_start(clock, self.recorder.record)
            raise
        if self._spec.uses_library:
            require_modes(self._cluster.describe(), required_modes(self._run.features, self._workload))
        for feature in self.joined(PreparesCluster):
            await feature.before_set_up(splits)
        step("starting the client processes")
        facilities = facilities_of(self._cluster)
        if recipe:
            await pool.start((), recipe=recipe)
        else:
            await pool.start(self._cluster.pd_addresses, routes=facilities.routes, access=self._access())
            step("connecting the clients")
            await pool.call("probe")
        if self._hosts is not None and (opener or not recipe):  # the first change of a TiKV that is not ours
            await self._hosts.occupy(splits, step)
        step("writing the initial values")
        marking = marking_keys(self._spec, self._cluster, prefix_of(self._workload), self._run.warn)
        await self._marks.enter_async_context(marking)
        await pool.call("setup")

    def _access(self) -> Access:
        return replace(Access.of(self._spec), names=facilities_of(self._cluster).names)

    def _fail(self, error: Exception) -> None:
        self.failure = self.failure or error

    def _why_not_begin(self) -> str:
        return "the run was stopped before it began" if self._stop.requested or self._alarm else ""

    def _start_clock(self) -> tuple[Clock, int]:
        """Start the clock of the history. Return it, and the wall clock at its time 0 (0 on a simulated cluster)."""
        clock = Since(self._cluster.clock) if self._pool is None else self._pool.start_clock()
        if self._folder is None or self._cluster.deterministic:
            return clock, 0
        origin_ns = time.time_ns() - clock.now()
        self._folder.write_origin(origin_ns)
        return clock, origin_ns

    async def _open_client(self, process: int) -> Client:
        store = self._cluster.store(f"client-{process}")
        wrappers = self._wrappers
        return self._workload.client(wrapped_store(wrappers, store, lambda at: wrappers[at].client_context(process)))

    # While the operations go on.

    @property
    def _alarm(self) -> str | EarlyStop:
        """Why the run must end now, such as a danger for the cluster; empty if it need not."""
        of_hosts = self._hosts.alarm if self._hosts else ""
        return of_hosts or self._failure_in_cluster() or self._state.stops.get(StopMode.ABORT, "")

    def _should_stop(self, clock: Clock) -> bool:
        """Let the watcher and the features do their periodic work, and return whether the run must end now."""
        # Without client processes there is no sequencer, and each entry is recorded at once.
        recorded_until = clock.now() if self._pool is None else self._sequenced_until
        self._run.rate.advance(recorded_until)
        self._watcher.tick()
        for feature in self.features:
            feature.tick(recorded_until)
        return self._stop.requested or self._run.is_stopping(StopMode.ENOUGH) or bool(self._alarm)

    def _recording(self) -> AbstractAsyncContextManager[Callable[[Op], Op]]:
        """Return a context with the function that records an entry. Entries of client processes are sorted by time."""
        if self._pool is None:
            return contextlib.nullcontext(self.recorder.record)
        return sequenced(self.recorder, self._pool.complete_until, self._on_sequenced)

    def _save_scenario(self, spec: RunSpec, comments: Sequence[str]) -> None:
        self.scenario = Scenario(spec, comments=tuple(comments))
        if self._folder is not None:
            write_scenario(self._folder.scenario, self.scenario)

    def _on_sequenced(self, until_ns: int) -> None:
        self._sequenced_until = until_ns

    def _open_recorder(self, plan: Plan) -> MemoryRecorder | EpochRecorder:
        """Open the recorder of the first feature that has one, or else the usual recorder."""
        folder = self._folder
        if folder is not None and (openers := self.joined(OpensRecorder)):
            rewrite_spec = partial(write_spec, folder, plan.spec, plan.cluster, plan.trace_seed)
            return openers[0].open_recorder(self._observe, self._epoch_observer, rewrite_spec)
        encoder = self._workload.encoder()
        observe = _each_of([self._epoch_observer(0), self._observe])
        if folder is None:
            return MemoryRecorder(encoder, observe)
        return Recorder(folder.history, folder.columns, encoder, observe)

    def _epoch_observer(self, epoch: int) -> Observer:
        observers = (feature.epoch_observer(epoch) for feature in self.joined(ObservesEpochs))
        return _each_of([observer for observer in observers if observer])

    def _observe(self, op: Op) -> None:
        if self.recorder.ops == 1 and self._folder is not None:
            self._folder.make_latest()
        for observe in self._observers:
            observe(op)
        if self.failure is None and op.error_word == WORKLOAD_ERROR and isinstance(op.error, list):
            self.failure = UsageError(op.error[1])
            if not self._spec.simulated:  # a simulated run ends soon
                self._watcher.say(f"an operation ended with an error in its code: {self.failure}")


def _each_of(observers: Sequence[Observer]) -> Observer:
    def observe(op: Op) -> None:
        for observer in observers:
            observer(op)

    return observe


def _make_pool(plan: Plan, folder: RunFolder, wrappers: Sequence[Feature], features_collect: bool) -> WorkerPool:
    spec = plan.spec
    choice = plan.spec.cluster_choice
    collects = features_collect or COLLECT_GARBAGE in traits_of(plan.workload).needs
    others_may_collect = choice.real_tikv and not (choice.new_servers or collects or spec.through_tidb)
    return WorkerPool(
        plan.workload,
        plan.run_id,
        spec.concurrency,
        REAL_DEADLINE_NS,
        folder.clients,
        client=spec.client,
        driver=plan.driver,
        wrappers=wrappers,
        guards_old_reads=others_may_collect,
        busy_clients=BUSY_WITH_PAYMENTS if spec.payments else 0,
    )


def record_run(plan: Plan, folder: RunFolder | None, watcher: Watcher | None = None) -> LiveRun:
    """Set up the cluster, record all phases and release the cluster, without a check or a report."""
    live = LiveRun(plan, folder, watcher or Watcher())

    async def steps() -> None:
        try:
            await live.set_up()  # start the cluster and the clients, write the initial values
            await live.run_phases()  # the load under faults, the healing, the final reads
        finally:
            await live.release()  # undo all faults, save the logs, stop the cluster

    live.record(steps())  # after the first operation, an error becomes ``live.failure``
    return live


def simulate_run(plan: Plan) -> History:
    """Run a test on the simulated cluster, and return its history. Nothing is written, and no signal is handled.

    The history is the same as that of ``record_run``, until that would split a long run into segments (epochs).
    """
    if EpochOptions.read(plan.spec).epoch_size:
        raise UsageError("--epoch-size is for runs that are recorded in a folder, not for a search: omit it")
    live = record_run(plan, None)
    assert isinstance(live.recorder, MemoryRecorder)
    history = History.recorded(live.recorder)
    history.attachments = live.attachments
    return history
