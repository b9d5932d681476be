"""The loop of every campaign: gives trials to workers until a limit or a signal ends it, and saves the tally."""

import math
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from enum import Enum, auto
from typing import Final, NamedTuple

from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.workers import TICK_S, Worker
from quorumquake.harness.core.errors import EnvironmentFailure, QuorumquakeError
from quorumquake.harness.records.live import Progress
from quorumquake.harness.system import machine_clock
from quorumquake.reports.terminal.console import say

_SAVE_EVERY_S: Final = 1.0


class Limits(NamedTuple):
    """The limits after which no trial begins. They count from the start of the loop, also in a resumed search."""

    trials: float = math.inf
    time_s: float = math.inf
    until_found: bool = False


UNLIMITED: Final = Limits()


class Counted(Enum):
    """How a trial counts for the limits."""

    NOT = auto()  # the trial did not take place
    ENDED = auto()
    FOUND = auto()


class WorkerFailure(EnvironmentFailure):
    """A worker has failed, so the loop must give it no further trial."""


class Source[R](ABC):
    """A command's part of a campaign: it draws the trials, and records their outcomes of the type ``R``.

    Attributes:
        in_order: whether the source needs the outcomes in the order of the trials, so timing cannot affect it.
            A limit then also discards the trials that are still running.
    """

    in_order = False

    @abstractmethod
    def draw(self, worker: Worker) -> Callable[[], R] | None:
        """Return the next trial, for this worker; None if the worker must wait until a running trial has ended."""

    @abstractmethod
    def record(self, place: int, outcome: R, worker: Worker) -> Counted:
        """Record the outcome of the trial that this loop drew at ``place``, from 0. It may raise WorkerFailure."""

    def record_loss(self, place: int, error: Exception) -> None:
        """Handle a trial that its worker could not carry out. By default, the loop then stops using the worker."""
        del place
        is_ours = isinstance(error, QuorumquakeError)
        raise WorkerFailure(str(error) if is_ours else f"a worker cannot carry out a run: {error}")

    def save(self) -> None:  # noqa: B027 (a source need not have a tally)
        """Write the tally from which a later command can continue."""


def carry_out[R](
    source: Source[R],
    workers: Sequence[Worker],
    limits: Limits = UNLIMITED,
    must_stop: Callable[[], bool] = is_stopping,
) -> bool:
    """Carry out trials until the source has none, or a limit is reached. Return whether they were interrupted.

    Raises:
        EnvironmentFailure: no worker is left, or the tally cannot be written.
    """
    return _Loop(source, workers, limits, must_stop).run()


class Listed[R](Source[R]):
    """Trials that are known from the start. ``on_end`` gets the position and the outcome of each."""

    def __init__(self, tasks: Iterable[Callable[[], R]], on_end: Callable[[int, R], None]) -> None:
        self._tasks = iter(tasks)
        self.on_end = on_end

    def draw(self, worker: Worker) -> Callable[[], R] | None:
        """Return the next task of the list."""
        del worker
        return next(self._tasks, None)

    def record(self, place: int, outcome: R, worker: Worker) -> Counted:
        """Pass the outcome on."""
        del worker
        self.on_end(place, outcome)
        return Counted.ENDED


class _Loop[R]:
    def __init__(
        self, source: Source[R], workers: Sequence[Worker], limits: Limits, must_stop: Callable[[], bool]
    ) -> None:
        self._source = source
        self._workers = list(workers)
        self._limits = limits
        self._must_stop = must_stop
        self._deadline = machine_clock.monotonic() + limits.time_s
        self._running: dict[int, tuple[Worker, Future[R]]] = {}  # by place, the oldest first
        self._waiting: set[Worker] = set()  # workers that get no trial until a running trial has ended
        self._drawn = 0
        self._counted: Counter[Counted] = Counter()
        self._was_stopped = False
        self._save_at = math.inf

    def run(self) -> bool:
        try:
            while self._begin_trials():
                self._announce_progress()
                awaited = list(self._running)[: 1 if self._source.in_order else None]
                wait([self._running[place][1] for place in awaited], TICK_S, FIRST_COMPLETED)
                for place in awaited:
                    self._collect(place)
                if self._source.in_order and (self._is_over() or (self._counted and self._is_late())):
                    break  # which of the later trials have ended is a matter of timing
                if machine_clock.monotonic() >= self._save_at:
                    self._save()
        finally:
            for _, future in self._running.values():
                future.cancel()
            self._save()
        return self._was_stopped or self._must_stop()

    def _announce_progress(self) -> None:
        """Show the limits of a search on the live page. A list of trials has none, and shows its own progress."""
        trials, left_s = self._limits.trials, self._deadline - machine_clock.monotonic()
        if min(trials, left_s) < math.inf:
            ended = self._counted[Counted.ENDED] + self._counted[Counted.FOUND]
            ends_at = machine_clock.time() + left_s if left_s < math.inf else None
            Progress(ended, int(trials) if trials < math.inf else None, ends_at).announce()

    def _begin_trials(self) -> bool:
        """Give each worker as many trials as it takes and the limits allow. Return whether any trial is running."""
        busy = Counter(worker for worker, _ in self._running.values())
        for worker in self._workers:
            while worker.has_room(busy[worker]):
                if worker in self._waiting or not self._wants_trial():
                    break
                if (task := self._source.draw(worker)) is None:
                    self._waiting.add(worker)
                    break
                self._running[self._drawn] = worker, worker.submit(task)
                self._drawn += 1
                busy[worker] += 1
                self._save_soon()
        return bool(self._running)

    def _is_over(self) -> bool:
        is_found = self._limits.until_found and self._counted[Counted.FOUND] > 0
        return is_found or self._was_stopped or self._must_stop()

    def _is_late(self) -> bool:
        return self._drawn > 0 and machine_clock.monotonic() >= self._deadline

    def _wants_trial(self) -> bool:
        trials = self._counted[Counted.ENDED] + self._counted[Counted.FOUND] + len(self._running)
        return not (self._is_over() or self._is_late() or trials >= self._limits.trials)

    def _collect(self, place: int) -> None:
        """Record a trial if it has ended, and go on without a worker that has failed."""
        worker, _ = self._running[place]
        try:
            self._record(place)
        except WorkerFailure as failure:
            self._workers = [other for other in self._workers if other is not worker]
            if not self._workers:
                raise
            say(f"going on without {worker.name}: {failure}")
        if place not in self._running:
            self._waiting.clear()

    def _record(self, place: int) -> None:
        worker, future = self._running[place]
        try:
            outcome = worker.poll(future)
        except KeyboardInterrupt:
            del self._running[place]
            self._was_stopped = True
            return
        except Exception as error:  # noqa: BLE001 (the source decides)
            del self._running[place]
            self._source.record_loss(place, error)
            return
        if outcome is not None:
            del self._running[place]
            counted = self._source.record(place, outcome, worker)
            self._counted[counted] += 1
            self._save_soon(0 if counted is Counted.FOUND else _SAVE_EVERY_S)

    def _save_soon(self, within_s: float = _SAVE_EVERY_S) -> None:
        self._save_at = min(self._save_at, machine_clock.monotonic() + within_s)

    def _save(self) -> None:
        self._save_at = math.inf
        self._source.save()
