"""The faults that a user has ordered, from their start to their answers, and the scenario that repeats them."""

import dataclasses
import math
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Literal

from msgspec.structs import replace

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.core.planned import PlannedFault, RateChange, exact_seconds
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.links import link_words
from quorumquake.harness.records.orders import Answer
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import SHORTEST_NS
from quorumquake.nemesis.steps import why_failed


def sentence(outcome: Literal["done", "refused", "confirm", "failed"], text: str, fault: int | None = None) -> Answer:
    """Return an answer whose text ends as a sentence. It may begin with a name, so its first letter stays."""
    return Answer(outcome, text if text.endswith((".", "?")) else f"{text}.", fault)


@dataclass
class Step:
    """An ordered fault that has not ended.

    Attributes:
        seen: its targets and effects, as expected at the order.
        has_end: whether it ends without an order, and before the lab does.
        why_failed: a predicate, if it did not come into force.
    """

    fault: PlannedFault
    seen: ActiveFault
    answer: Future[Answer]
    has_end: bool
    why_failed: str = ""

    @property
    def title(self) -> str:
        """Its number, kind and targets."""
        where = link_words(self.seen.links) if self.seen.links else listed(self.seen.targets)
        return f"{self.fault.id} ({self.fault.kind}{f' on {where}' if where else ''})"


@dataclass
class _Healing:
    answer: Future[Answer]
    text: str
    left: set[int] = field(default_factory=set)


class Experiment:
    """What has happened in a lab. Times are ns since the start of the main phase.

    Attributes:
        generator: carries out the faults.
        steps: the faults that have not ended, by id.
        calm_since: when the last fault ended; None if there was none.
    """

    def __init__(self, nemesis: NemesisClient, warn: Callable[[str], None]) -> None:
        self._nemesis = nemesis
        self._warn = warn
        self.generator = nemesis.generator()
        self.steps: dict[int, Step] = {}
        self.calm_since: int | None = None
        self.next_id = 1
        self._faults: dict[int, PlannedFault] = {}  # of the scenario
        self._comments: list[str] = []
        self._healings: list[_Healing] = []

    def under_way(self) -> list[ActiveFault]:
        """Return the targets and effects of the faults that have not ended. Those in force have their true ones."""
        in_force = {fault.id: fault for fault in self._nemesis.in_force() if fault.effects}
        return [
            in_force.get(number, step.seen) if step.fault.duration else step.seen for number, step in self.steps.items()
        ]

    def inject(self, step: Step) -> None:
        """Start a fault with the id ``next_id``, and answer when it is in force."""
        self.next_id += 1
        self.steps[step.fault.id] = step
        self._faults[step.fault.id] = step.fault
        self.generator.add(step.fault)

    def heal(self, number: int | None, at: int, answer: Future[Answer]) -> None:
        """End one fault or all at this time, and answer when they are undone. Raises UsageError."""
        if number is not None and not 0 < number < self.next_id:
            raise UsageError(f"there is no fault {number}")
        steps = [step for step in self.steps.values() if number in (None, step.fault.id)]
        if not steps:
            answer.set_result(
                Answer("done", f"Fault {number} has ended already." if number else "No fault is in force.")
            )
            return
        for step in steps:
            duration = max(at - step.fault.start, SHORTEST_NS)
            if duration < step.fault.duration and not step.why_failed:
                step.fault = self._faults[step.fault.id] = replace(step.fault, duration=duration)
                step.has_end = True
                self.generator.shorten(step.fault)
        text = f"{count(len(steps), 'fault')} have ended." if steps[1:] else f"Fault {steps[0].title} has ended."
        self._healings.append(_Healing(answer, text, {step.fault.id for step in steps}))

    def comment(self, at: int, text: str) -> None:
        """Add a comment to the scenario."""
        self._comments.append(f"{exact_seconds(at)}: {text}")

    def observe(self, op: Op, now: int) -> None:
        """Receive an entry of the history, and give the answers that it decides."""
        value = op.value if op.process == NEMESIS and isinstance(op.value, dict) else {}
        if "evidence" not in value or (step := self.steps.get(value.get("id", 0))) is None:
            return
        if op.f == step.fault.start_op().f:
            self._after_start(step, op, now)
        elif op.f == step.fault.stop_op().f:
            self._after_stop(step, op, now)

    def _after_start(self, step: Step, done: Op, now: int) -> None:
        fault = step.fault
        step.why_failed = why_failed(done)
        if step.why_failed:
            del self._faults[fault.id]
            self._warn(f"the ordered fault {step.title} {step.why_failed}, so the scenario lacks it")
            self.comment(fault.start, f"fault {step.title} {step.why_failed}; without it, the history differs")
        else:
            titled = dataclasses.replace(step, seen=replace(step.seen, targets=done.value["targets"]))
            how_long = f"for {length(fault.duration)}" if step.has_end else "until you heal it"
            state = f"is in force {how_long}" if fault.duration else "is done"
            step.answer.set_result(Answer("done", f"Fault {titled.title} {state}.", fault.id))
        if not fault.duration:
            self._end(step, now)

    def _after_stop(self, step: Step, done: Op, now: int) -> None:
        if why_failed(done):
            when = f"{done.error}. The lab tries again" if done.error else "the lab tries again at its end"
            self._fail(step, f"The repair of fault {step.title} was not verified: {when}")
        if not done.error:
            self._end(step, now)

    def _fail(self, step: Step, text: str) -> None:
        for answer in (step.answer, *(each.answer for each in self._healings if step.fault.id in each.left)):
            if not answer.done():
                answer.set_result(sentence("failed", text))

    def _end(self, step: Step, now: int) -> None:
        del self.steps[step.fault.id]
        self.calm_since = now
        if not step.answer.done():
            step.answer.set_result(sentence("failed", f"Fault {step.title} {step.why_failed}"))
        for healing in self._healings:
            healing.left.discard(step.fault.id)
            if not healing.left and not healing.answer.done():
                healing.answer.set_result(Answer("done", healing.text))
        self._healings = [healing for healing in self._healings if healing.left]

    def give_up(self) -> None:
        """Answer the orders that are still open, because the main phase is over."""
        for step in self.steps.values():
            self._fail(step, "The lab has ended meanwhile, and heals all faults")

    def scenario(self, spec: RunSpec, changes: Sequence[RateChange], now: int) -> tuple[RunSpec, list[str]]:
        """Return the spec and the comments of the scenario that repeats the lab, if that ends at the next second."""
        limit_s = max(math.ceil(now / SECOND), 1)
        limit = limit_s * SECOND
        begun = [fault for fault in self._faults.values() if fault.start < limit]
        faults = Schedule.of((replace(each, duration=min(each.duration, limit - each.start)) for each in begun), limit)
        rates = tuple(change for change in changes if change.at < limit)
        repeat = dataclasses.replace(spec, faults=faults.faults, rates=rates, time_limit_s=float(limit_s))
        return repeat, list(self._comments)
