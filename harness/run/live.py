"""Carries out a planned run: starts the cluster and the clients, records the history, and releases everything.

Clients of a simulated cluster run in this process, all others in client processes.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.bounds import Bounds, bounded
from quorumquake.cluster.tikv import pipelining
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.library import prepare_library
from quorumquake.harness.core.errors import EnvironmentFailure, QuorumquakeError, UsageError
from quorumquake.harness.core.generators import deferred, on_nemesis, phases, unless
from quorumquake.harness.core.interfaces import Client, Generator, Inspects
from quorumquake.harness.core.interpreter import Outcome, interpret
from quorumquake.harness.core.lost_errors import warn_of_lost_errors
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.core.user_errors import explain
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.core.watcher import Watcher
from quorumquake.harness.features.deep.feature import follow_safe_point, others_may_collect
from quorumquake.harness.features.deep.padding import padded
from quorumquake.harness.features.deep.safe_point import Collector, Followed, WithCollection
from quorumquake.harness.features.exits import watching_exits
from quorumquake.harness.features.give_up import HEAL_S, GiveUp
from quorumquake.harness.features.reach import watching_reach
from quorumquake.harness.history.history import History
from quorumquake.harness.history.leaders import watching_leaders
from quorumquake.harness.history.recorder import MemoryRecorder
from quorumquake.harness.history.run_folder import Journal, RunFolder
from quorumquake.harness.run.phases import final_phases, main_phase
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.stored import judge_main_phase, judge_recorded, judge_run
from quorumquake.harness.run_recording import RunRecording
from quorumquake.harness.system.batch_scheduling import batch_scheduling
from quorumquake.harness.system.signals import StopRequest
from quorumquake.harness.workers.pool import WorkerPool
from quorumquake.harness.workers.sequencer import sequenced
from quorumquake.nemesis.client import NemesisClient

DEADLINE_NS: Final = 10 * SECOND  # for each operation on a simulated cluster
REAL_DEADLINE_NS: Final = 20 * SECOND  # on others, where waiting for a lock takes up to 13 s


class RecordingResult(msgspec.Struct):
    """How the recording of a history ended.

    Attributes:
        interrupted: whether the user stopped it.
        failure: the error that stopped it.
        warnings: sentences for the results.
    """

    interrupted: bool = False
    failure: Exception | None = None
    warnings: list[str] = []


def record_run(plan: Plan, folder: RunFolder, watcher: Watcher | None = None) -> RecordingResult:
    """Run a test, and record its history in ``folder``.

    Raises:
        Exception: whatever ended the test before its first operation. The folder stays only if it has logs.
    """
    watcher = watcher or Watcher()
    live = LiveRun(plan, folder, watcher)
    recorded = RecordingResult()
    try:
        with live.stop.on_signals(), batch_scheduling() if live.pool else contextlib.nullcontext():
            outcome = plan.cluster.run(live.phases())
            recorded.interrupted = outcome.interrupted and not live.recording.fail_fast.found() and not live.alarm
            reason = live.alarm or live.recording.ended_early
            recorded.failure = EnvironmentFailure(reason) if reason else live.recording.mistake
    except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
        failure = explain(error, plan.workload)
        if not live.recorder.ops:
            _leave(folder, watcher, None if live.stop.requested else failure)
            if live.stop.requested:
                raise KeyboardInterrupt from None
            raise failure from failure.__cause__
        recorded.failure = failure
    finally:
        live.close()
    if live.stop.requested and not live.recorder.ops:
        _leave(folder, watcher)
        raise KeyboardInterrupt
    recorded.warnings = [
        each for each in (live.recorder.warning, live.recording.fail_fast.reason, *live.warnings) if each
    ]
    return recorded


def _leave(folder: RunFolder, watcher: Watcher, failure: Exception | None = None) -> None:
    """Remove the folder of a run without operations. If it has logs, which can explain why, name them instead."""
    found = [log for log in (*folder.logs.glob("*.log"), folder.clients) if log.is_file() and log.stat().st_size]
    if not found:
        folder.remove()
        return
    hint = f"see {found[0] if len(found) == 1 else folder.logs}"
    if isinstance(failure, QuorumquakeError):
        text = str(failure)  # perhaps with the last lines of a log
        failure.args = (f"{text}\n{hint}" if "\n" in text else f"{text}; {hint}",)
    else:
        watcher.say(hint)


def simulate_run(plan: Plan) -> History:
    """Run a test on the simulated cluster, and return its history. Nothing is written, and no signal is handled.

    The history is the same as that of ``record_run``, up to the first border of a long run.
    """
    if plan.spec.epoch_size:
        raise UsageError("--epoch-size is for runs that are recorded in a folder, not for a search: omit it")
    live = LiveRun(plan, None, Watcher())
    try:
        plan.cluster.run(live.phases())
    except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
        raise explain(error, plan.workload) from error.__cause__
    live.close()
    assert isinstance(live.recorder, MemoryRecorder)
    return History.recorded(live.recorder)


class LiveRun:
    """A test in progress. Without a folder it writes nothing, which only a simulated cluster allows."""

    def __init__(self, plan: Plan, folder: RunFolder | None, watcher: Watcher) -> None:
        self._spec, self._cluster, self._workload = plan.spec, plan.cluster, plan.workload
        self._schedule = plan.schedule
        self._folder = folder
        self._watcher = watcher
        self.stop = StopRequest(patient=not plan.cluster.deterministic)
        self.warnings: list[str] = []  # about background tasks
        self.journal = None if folder is None else Journal(folder.journal)
        self._safe_point = follow_safe_point(plan.spec, plan.workload)
        self.recording = RunRecording(plan, folder, watcher)
        self.recorder = self.recording.recorder
        self.pool = self._give_up = None
        if plan.cluster.pd_addresses or plan.spec.uses_sql:  # a client can hang or crash its process, or be killed
            assert folder is not None
            spec = plan.spec
            self._give_up = GiveUp(spec, lambda: judge_recorded(folder, interrupted=False)[0])
            self.pool = WorkerPool(
                plan.workload,
                plan.run_id,
                spec.concurrency,
                REAL_DEADLINE_NS,
                folder.clients,
                client=spec.client,
                value_size=spec.padded_to,
                bounds_of=self._bounds_of,
                guards_old_reads=others_may_collect(spec, plan.workload),
            )
        self._nemesis = None
        if plan.selection.kinds or plan.schedule.upgrade or plan.spec.deep or isinstance(plan.workload, Inspects):
            keys, splits = plan.workload.keys(), plan.workload.split_keys()
            journal = None if plan.cluster.deterministic else self.journal  # faults outlive this process
            self._nemesis = NemesisClient(
                plan.cluster,
                plan.schedule,
                keys,
                splits,
                journal,
                clients=self.pool or getattr(plan.cluster, "service", None),
            )

    async def phases(self) -> Outcome:
        """Run all phases. However they end, heal the faults, save the logs of the nodes and release the cluster.

        Raises:
            EnvironmentFailure: the cluster does not start, or the history cannot be written.
        """
        cluster, pool = self._cluster, self.pool
        if pool is not None:  # the simulated cluster's loop raises such errors
            warn_of_lost_errors(self.warnings.append)
        try:
            await self._start()
            if self._schedule.upgrade and (warning := cluster.describe()["upgrade"]["warning"]):
                self._watcher.say(warning)
                self.warnings.append(warning)
            verified = self._nemesis.verified if self._nemesis else None
            async with (
                watching_reach(cluster, self._folder, self.warnings.append, verified),  # first: it waits for servers
                self._watching(clock := Since(cluster.clock) if pool is None else pool.start_clock()),
                self._recording() as record,
            ):
                return await interpret(
                    clock=clock,
                    generator=self._generator(),
                    open_client=self._open_client if pool is None else pool.open_client,
                    nemesis=self._nemesis_client(),
                    nemesis_threads=self._nemesis.threads + self._spec.deep if self._nemesis else 0,
                    concurrency=self._spec.concurrency,
                    record=record,
                    streams=Streams(self._spec.seed).below("test"),
                    deadline_ns=DEADLINE_NS if pool is None else pool.patience_ns,
                    should_stop=partial(self._should_stop, clock),
                    observe=self._watcher.observe,
                )
        finally:
            await self._release()

    @contextlib.asynccontextmanager
    async def _watching(self, clock: Clock) -> AsyncIterator[None]:
        """Write to the folder which nodes lead, and which servers end by themselves."""
        cluster, folder = self._cluster, self._folder
        if folder is None:
            yield
            return
        origin_ns = 0 if cluster.deterministic else time.time_ns() - clock.now()
        if origin_ns:
            folder.write_origin(origin_ns)
        leaders = watching_leaders(cluster.faults, clock, folder.leaders, self.warnings.append)
        async with leaders, watching_exits(cluster, origin_ns, folder.exits, self._watcher.say):
            yield

    @property
    def alarm(self) -> str:
        """Why the run must end now, such as a danger for the cluster; empty if it need not."""
        return getattr(self._cluster, "alarm", "") or (self._give_up.reason if self._give_up else "")

    def _should_stop(self, clock: Clock | None = None) -> bool:
        if clock is not None and self.pool is None:  # without a sequencer, each entry is recorded at once
            self.recording.fail_fast.recorded_until(clock.now())
        self._watcher.tick()
        self.recording.tick()
        if self._give_up is not None:
            self._give_up.tick()
        return self.stop.requested or self.recording.fail_fast.found() or bool(self.alarm)

    async def _start(self) -> None:
        """Start the cluster and set up the workload."""
        splits = self._workload.split_keys()
        if self.pool is not None:
            await self._unless_stopped(self._start_processes(self.pool, splits))
            return
        await self._cluster.start(splits)
        store = self._cluster.store("setup")
        try:
            await self._workload.setup(padded(store, self._spec.padded_to))
        finally:
            await store.close()

    async def _start_processes(self, pool: WorkerPool, splits: Sequence[bytes]) -> None:
        step = self._watcher.step
        await asyncio.to_thread(
            prepare_library, self._spec.client, partial(asyncio.get_running_loop().call_soon_threadsafe, step)
        )
        await self._cluster.start(splits, step)
        pipelining.check_stores(self._spec, self._cluster.describe())
        step("starting the client processes")
        if self._spec.uses_sql:
            await pool.start((), session=self._cluster.session)
        else:
            routes = getattr(self._cluster, "routes", ())
            access = replace(Access.of(self._spec), names=getattr(self._cluster, "access", PLAIN).names)
            await pool.start(self._cluster.pd_addresses, routes=routes, access=access)
            step("connecting the clients")
            await pool.call("probe")
            if occupy := getattr(self._cluster, "occupy", None):  # the first change of a cluster that is not ours
                await occupy(splits, step)
        step("writing the initial values")
        await pool.call("setup")

    async def _unless_stopped(self, starting: Coroutine[Any, Any, None]) -> None:
        """Wait for the start, unless the user stops the run: a real cluster takes half a minute."""
        task = asyncio.create_task(starting)
        try:
            while not (await asyncio.wait([task], timeout=0.1))[0]:
                if self._should_stop():
                    raise EnvironmentFailure("the run was stopped before it began")
        finally:
            task.cancel()
            await asyncio.wait([task])
        await task

    def _recording(self) -> AbstractAsyncContextManager[Callable[[Op], Op]]:
        """The function that records an operation. Client processes report late, so a sequencer sorts theirs by time."""
        if self.pool is None:
            return contextlib.nullcontext(self.recorder.record)
        return sequenced(self.recorder, self.pool.complete_until, self.recording.fail_fast.recorded_until)

    async def _open_client(self, process: int) -> Client:
        store = padded(self._cluster.store(f"client-{process}"), self._spec.padded_to)
        if self._safe_point is not None:
            store = bounded(store, partial(self._safe_point.bounds_of, process))
        return self._workload.client(store)

    def _bounds_of(self, process: int) -> Bounds | None:
        return None if self._safe_point is None else self._safe_point.bounds_of(process)

    def _nemesis_client(self) -> Client | None:
        """The client that injects the faults, and in a deep run collects garbage."""
        if self._safe_point is None or self._nemesis is None:
            return self._nemesis
        return Collector(self.pool or self._cluster.store("collector"), self._nemesis)

    def _generator(self) -> Generator:
        """The operations of clients and nemesis. Some phases depend on the verdict of the history so far."""
        spec, workload, folder = self._spec, self._workload, self._folder
        judge_main = partial(self._judge_main_phase, folder) if folder and spec.extends else None
        judge_all = partial(judge_run, folder, known=()) if folder and self._cluster.pd_addresses else None
        chain = self.recording.epochs and self.recording.epochs.chain
        load = chain or workload.generator()
        main = main_phase(spec, load, self._nemesis, self._schedule, judge=judge_main, say=self._watcher.say)
        main = unless(main, lambda: bool(self.recording.ended_early))
        healing = [] if self._nemesis is None else [on_nemesis(self._nemesis.healing())]
        final = phases(*final_phases(spec, workload, judge_all))
        if chain:
            main = chain.beside(main)
        if self._safe_point is not None:
            main = WithCollection(
                main, self._safe_point, collects=COLLECT_GARBAGE not in getattr(workload, "needs", ())
            )
        main = self.recording.fail_fast.paced(main)
        main = main if self._give_up is None else self._give_up.after(main)
        whole = phases(main, *healing, deferred(lambda: chain.ending() if chain and chain.is_long else final))
        whole = chain.watching(whole) if chain else whole
        return whole if self._safe_point is None else Followed(whole, self._safe_point)

    def _judge_main_phase(self, folder: RunFolder) -> Verdict:
        """Judge whether the main phase has shown enough. A certain anomaly is enough."""
        verdict = judge_main_phase(folder)
        if verdict.valid is not True and self._give_up is not None and self._give_up.is_certain():
            verdict.valid = True
        return verdict

    def close(self) -> None:
        """Close the files."""
        if self.journal is not None:
            self.journal.close()
        self.recording.close()

    async def _release(self) -> None:
        try:
            if self.pool is not None:
                self._watcher.step("saving the logs and releasing the cluster")
            if self._nemesis is not None:
                is_hurried = self.alarm and self._spec.cluster_choice.new_servers  # its faults end with it
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._nemesis.close(), HEAL_S if is_hurried else None)
            if self.pool is not None:
                await self.pool.close()
            if self._folder is not None:
                with contextlib.suppress(OSError):  # a full disk must not keep the cluster running
                    await self._cluster.save_logs(self._folder.logs)
        finally:
            await self._cluster.stop()


class Since:
    """A clock that starts at 0 now: a history counts from the first operation, not from the start of the cluster."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._origin = clock.now()

    def now(self) -> int:
        """Nanoseconds since this clock was made."""
        return self._clock.now() - self._origin

    async def sleep_until(self, when: int) -> None:
        """Return at ``when``."""
        await self._clock.sleep_until(when + self._origin)
