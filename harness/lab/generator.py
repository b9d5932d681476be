"""Takes the orders of a lab from their queue, answers each of them, and decides when the main phase ends."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.lab import LabOptions
from quorumquake.harness.core.errors import QuorumquakeError, UsageError, describe
from quorumquake.harness.core.generators import Modified, NextOp, any_of, later
from quorumquake.harness.core.interfaces import PENDING, Context, Generator
from quorumquake.harness.core.op import WAITED, Op
from quorumquake.harness.core.planned import STATES, Wait
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.feature import Run
from quorumquake.harness.lab.costs import LabCosts
from quorumquake.harness.lab.experiment import Experiment, sentence
from quorumquake.harness.lab.guards import Guards
from quorumquake.harness.lab.order_queue import OrderQueue
from quorumquake.harness.records import orders
from quorumquake.harness.records.orders import Answer, LabEntry, LabOrder, Menu, Note, Rate
from quorumquake.nemesis.client import ADDED_THREADS
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.nemesis.steps import REST_NS

LONGEST_NOTE: Final = 500  # characters
MOST_ENTRIES: Final = 1000  # of the notes, the changes of the rate and the keys that stay in memory
_POLL_NS: Final = 50 * MILLISECOND
_PATIENCE_NS: Final = 60 * SECOND  # for the repairs at the end; then the usual healing takes over


class LabGenerator:
    """The generator of a lab's main phase.

    It takes orders only when it is asked for an operation, and gives each the next millisecond. So the interpreter
    sees a fault at the same time as in the scenario, and the simulation has the same history.

    Attributes:
        origin: when the main phase began, on the history's clock. The other times count from then.
        now: the time of the last call.
        end: when the main phase ends at the latest.
        must_end: set it to end the lab as ``End`` does.
        entries: the latest notes and changes of the rate.
    """

    def __init__(
        self, run: Run, queue: OrderQueue, guards: Guards, main: Generator, record: Callable[[LabEntry], None]
    ) -> None:
        assert run.nemesis is not None
        self._run = run
        self._nemesis = run.nemesis
        self._queue = queue
        self._guards = guards
        self._record = record
        self._most_rate = LabOptions.read(run.features.spec).max_rate or 0.0
        self.end = run.features.spec.time_limit_ns
        self.experiment = Experiment(run.nemesis, self.end, run.warn)
        faults = self.experiment.executor
        self._inner = any_of(main, Modified(faults, lambda ctx: faults.next(ctx) or PENDING))
        self.origin = self.now = 0
        self.must_end = self.has_begun = False
        self._ending_since: int | None = None
        self.entries = deque[LabEntry](maxlen=MOST_ENTRIES)
        self._answers: dict[str, Future[Answer]] = {}
        self._waits: dict[asyncio.Task[None], Future[Answer]] = {}

    def next(self, ctx: Context) -> NextOp:
        """Take the orders, and return the next operation of the load or of a fault."""
        if not self.has_begun:
            self._begin(ctx.time)
        self.now = ctx.time - self.origin
        for order, answer in self._queue.take():
            self._take(order, answer)
        if self.must_end:
            self._finish()
        if self.now >= self.end:
            return None
        answer = self._inner.next(ctx)
        again = min(ctx.time + _POLL_NS, self.origin + self.end)
        return answer if answer is None or (isinstance(answer, Op) and answer.time <= again) else later(ctx, again)

    def update(self, op: Op) -> None:
        """Pass an entry of the history on."""
        self._inner.update(op)

    def close(self) -> None:
        """Refuse further orders, and answer all open ones."""
        self._stop_taking()
        self.experiment.give_up()

    def _begin(self, now: int) -> None:
        self.has_begun, self.origin = True, now
        self._record(Rate(now, self._run.rate.current or 0.0))
        states = list(STATES) if facilities_of(self._run.cluster).lookout else []
        self._queue.menu = Menu(list(self._guards.forms.values()), self._most_rate, states)

    @property
    def _soon(self) -> int:
        return (self.now // MILLISECOND + 1) * MILLISECOND

    def _take(self, order: LabOrder, answer: Future[Answer]) -> None:
        if first := self._answers.get(order.key):
            first.add_done_callback(lambda done: answer.set_result(done.result()))
            return
        try:
            self._carry_out(order, answer)
        except QuorumquakeError as error:
            answer.set_result(sentence("refused", str(error)))
        except Exception as error:  # noqa: BLE001 (no order may end the lab)
            answer.set_result(sentence("refused", f"The lab cannot read this order: {describe(error)[0]}"))
        if order.key and not (answer.done() and answer.result().outcome == "confirm"):
            self._answers[order.key] = answer
            if len(self._answers) > MOST_ENTRIES:
                del self._answers[next(iter(self._answers))]

    def _carry_out(self, order: LabOrder, answer: Future[Answer]) -> None:
        match order:
            case _ if self.must_end:
                raise UsageError("The lab has ended")
            case orders.Inject():
                self._inject(order, answer)
            case orders.Heal():
                self.experiment.heal(order.id, self._soon, answer)
            case orders.SetRate():
                answer.set_result(self._set_rate(order.rate))
            case orders.WriteNote():
                answer.set_result(self._write_note(order.text))
            case orders.WaitFor():
                self._begin_wait(self._guards.read_wait(order.wait), answer)
            case orders.End():
                self.must_end = True
                answer.set_result(Answer("done", "The lab heals all faults, and then checks the history."))

    def _inject(self, order: orders.Inject, answer: Future[Answer]) -> None:
        guards, experiment = self._guards, self.experiment
        others = experiment.under_way()
        fault = guards.read_fault(order.fault, self._soon, experiment.last_stop)
        fault = replace(fault, id=len(experiment.outcomes) + 1)
        preview = guards.preview(fault, others)
        if (lost := guards.lost_majorities(preview, others)) and not order.confirmed:
            answer.set_result(Answer("confirm", f"This leaves {lost} without a majority. Go on?"))
            return
        experiment.inject(fault, preview, answer)

    def _set_rate(self, rate: float) -> Answer:
        if not 1 <= rate <= self._most_rate:
            raise UsageError(f"the rate must be from 1 to {self._most_rate:g}, which --max-rate sets, not {rate:g}")
        load = self._run.rate
        if rate != load.current:
            at = max([self.origin + self._soon, *(change.at + MILLISECOND for change in load.changes[-1:])])
            load.change(at, rate)
            self._add(Rate(at, rate))
        return Answer("done", f"The rate is {rate:g} a second.")

    def _write_note(self, text: str) -> Answer:
        text = " ".join(text.split())
        if not 0 < len(text) <= LONGEST_NOTE:
            raise UsageError(f"a note must have 1 to {LONGEST_NOTE} characters, not {len(text)}")
        self._add(Note(self.origin + self.now, text if text.isprintable() else printable(text, LONGEST_NOTE)))
        self.experiment.comment(self.now, text)
        return Answer("done", "The note is on the timeline.")

    def _add(self, entry: LabEntry) -> None:
        self._record(entry)
        self.entries.append(entry)

    def _begin_wait(self, wait: Wait, answer: Future[Answer]) -> None:
        if len(self._waits) >= ADDED_THREADS:
            raise UsageError(f"a lab has at most {ADDED_THREADS} waits at a time")
        task = asyncio.create_task(self._wait(wait, answer))
        self._waits[task] = answer
        task.add_done_callback(self._waits.pop)

    async def _wait(self, wait: Wait, answer: Future[Answer]) -> None:
        """Wait outside the history: the scenario keeps the time of the next order instead."""
        try:
            _, evidence = await self._nemesis.wait(0, wait, math.inf)
        except Exception as error:  # noqa: BLE001 (no order may end the lab)
            reason = str(error) if isinstance(error, NotApplicable) else describe(error)[0]
            self._add(
                Note(self.origin + self.now, f"the ordered wait for {wait.state} has failed: {reason}", failed=True)
            )
            answer.set_result(sentence("failed", f"The wait has failed: {reason}"))
        else:
            self.experiment.comment(self.now, f"waited {evidence.measured[WAITED]}")
            answer.set_result(sentence("done", f"Waited {evidence.measured[WAITED]}"))

    def _stop_taking(self) -> None:
        self._queue.close()
        for task, answer in self._waits.items():
            if not answer.done():
                answer.set_result(Answer("failed", "The lab has ended before the state came."))
            if not task.get_loop().is_closed():
                task.cancel()

    def _finish(self) -> None:
        """Heal all faults. When they are undone, let the load go on until the cluster has had time to recover."""
        experiment = self.experiment
        if self._ending_since is None:
            self._ending_since = self.now
            self._stop_taking()
            experiment.heal(None, self._soon, Future())
            self._run.watcher.say("ending the lab")
        is_calm = experiment.executor.is_done and not self._run.features.get(LabCosts).has_open_group
        if is_calm or self.now > self._ending_since + _PATIENCE_NS:
            ends = (outcome.ended_at for outcome in experiment.outcomes if outcome.ended_at is not None)
            rested = max((end + REST_NS for end in ends), default=0)
            self.end = min(self.end, math.ceil(max(self.now + 2 * _POLL_NS, rested) / SECOND) * SECOND)
