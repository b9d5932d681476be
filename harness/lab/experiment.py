"""Gives ordered faults to the executor, answers the orders from their outcomes, and makes the scenario of the lab."""

import dataclasses
import math
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Literal

from msgspec.structs import replace

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.planned import PlannedFault, RateChange, exact_seconds
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.links import link_words
from quorumquake.harness.records.orders import Answer
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.executor.written import WrittenOnce
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.steps import REST_NS


def sentence(outcome: Literal["done", "refused", "confirm", "failed"], text: str) -> Answer:
    """Return an answer whose text ends as a sentence. It may begin with a name, so its first letter stays."""
    return Answer(outcome, text if text.endswith((".", "?")) else f"{text}.")


@dataclass
class _OpenFault:
    """An ordered fault that has not ended. ``preview`` has the targets and effects that the guards expected."""

    outcome: Outcome
    preview: ActiveFault
    answer: Future[Answer]

    @property
    def title(self) -> str:
        """Its number, kind and targets."""
        fault, preview = self.outcome.fault, self.preview
        where = link_words(preview.links) if preview.links else listed(self.outcome.targets or preview.targets)
        return f"{fault.id} ({fault.kind}{f' on {where}' if where else ''})"


@dataclass
class _Healing:
    """An order to heal, which gets ``text`` as its answer when all these faults have ended."""

    answer: Future[Answer]
    text: str
    outcomes: list[Outcome]


class Experiment:
    """The faults of a lab. Times are ns since the start of the main phase, which lasts at most ``limit_ns``.

    Attributes:
        executor: carries out the faults.
        last_stop: when a fault ends that has no length of its own.
        outcomes: of all ordered faults; the first has the id 1.
    """

    def __init__(self, nemesis: NemesisClient, limit_ns: int, warn: Callable[[str], None]) -> None:
        self._nemesis = nemesis
        self._warn = warn
        self.executor = nemesis.executor_of(Schedule((), limit_ns), WrittenOnce, self._answer)
        self.last_stop = limit_ns - min(REST_NS, limit_ns // 4)
        self.outcomes: list[Outcome] = []
        self._open: dict[int, _OpenFault] = {}
        self._comments: list[str] = []
        self._healings: list[_Healing] = []

    def under_way(self) -> list[ActiveFault]:
        """Return the targets and effects of the faults that have not ended. Those in force have their true ones."""
        in_force = {fault.id: fault for fault in self._nemesis.in_force() if fault.effects}
        return [
            in_force.get(number, ordered.preview) if ordered.outcome.fault.duration else ordered.preview
            for number, ordered in self._open.items()
        ]

    def planned_stops(self) -> dict[int, int]:
        """Return by id when each fault under way ends, if it does so without an order and before the lab ends."""
        faults = (ordered.outcome.fault for ordered in self._open.values())
        return {fault.id: fault.stop for fault in faults if fault.duration and fault.stop < self.last_stop}

    def inject(self, fault: PlannedFault, preview: ActiveFault, answer: Future[Answer]) -> None:
        """Start the fault with the next id, and answer when it is in force."""
        self.outcomes.append(self.executor.add(fault))
        self._open[fault.id] = _OpenFault(self.outcomes[-1], preview, answer)

    def heal(self, number: int | None, at: int, answer: Future[Answer]) -> None:
        """End one fault or all at this time, and answer when they are undone. Raises UsageError."""
        if number is not None and not 0 < number <= len(self.outcomes):
            raise UsageError(f"there is no fault {number}")
        chosen = [ordered for fault_id, ordered in self._open.items() if number in (None, fault_id)]
        if not chosen:
            answer.set_result(
                Answer("done", f"Fault {number} has ended already." if number else "No fault is in force.")
            )
            return
        for ordered in chosen:
            self.executor.shorten(ordered.outcome, at)
        text = f"{count(len(chosen), 'fault')} have ended." if chosen[1:] else f"Fault {chosen[0].title} has ended."
        self._healings.append(_Healing(answer, text, [ordered.outcome for ordered in chosen]))

    def comment(self, at: int, text: str) -> None:
        """Add a comment to the scenario."""
        self._comments.append(f"{exact_seconds(at)}: {text}")

    def _answer(self, outcome: Outcome) -> None:
        """Give the answers that the latest operation of a fault decides."""
        ordered = self._open[outcome.fault.id]
        if outcome.repair_began_at is None:
            self._report_injection(ordered)
        elif outcome.is_unrepaired:
            when = f"{outcome.error}. The lab tries again" if outcome.error else "the lab tries again at its end"
            self._fail(ordered, f"The repair of fault {ordered.title} was not verified: {when}")
        if outcome.ended_at is not None:
            self._report_end(ordered)

    def _report_injection(self, ordered: _OpenFault) -> None:
        fault, why_failed = ordered.outcome.fault, ordered.outcome.why_failed
        if why_failed:
            self._warn(f"the ordered fault {ordered.title} {why_failed}, so the scenario lacks it")
            self.comment(fault.start, f"fault {ordered.title} {why_failed}; without it, the history differs")
        elif not ordered.answer.done():
            how_long = f"for {length(fault.duration)}" if fault.stop < self.last_stop else "until you heal it"
            state = f"is in force {how_long}" if fault.duration else "is done"
            ordered.answer.set_result(Answer("done", f"Fault {ordered.title} {state}.", fault.id))

    def _fail(self, ordered: _OpenFault, text: str) -> None:
        healings = (healing.answer for healing in self._healings if ordered.outcome in healing.outcomes)
        for answer in (ordered.answer, *healings):
            if not answer.done():
                answer.set_result(sentence("failed", text))

    def _report_end(self, ordered: _OpenFault) -> None:
        del self._open[ordered.outcome.fault.id]
        if not ordered.answer.done():
            ordered.answer.set_result(sentence("failed", f"Fault {ordered.title} {ordered.outcome.why_failed}"))
        for healing in self._healings:
            if not healing.answer.done() and all(outcome.ended_at is not None for outcome in healing.outcomes):
                healing.answer.set_result(Answer("done", healing.text))
        self._healings = [healing for healing in self._healings if not healing.answer.done()]

    def give_up(self) -> None:
        """Answer the orders that are still open, because the main phase is over."""
        for ordered in self._open.values():
            self._fail(ordered, "The lab has ended meanwhile, and heals all faults")

    def scenario(self, spec: RunSpec, changes: Sequence[RateChange], now: int) -> tuple[RunSpec, list[str]]:
        """Return the spec and the comments of the scenario that repeats the lab, if that ends at the next second."""
        limit_s = max(math.ceil(now / SECOND), 1)
        limit = limit_s * SECOND
        begun = [outcome.fault for outcome in self.outcomes if not outcome.why_failed and outcome.fault.start < limit]
        shortened = (replace(fault, duration=min(fault.duration, limit - fault.start)) for fault in begun)
        rates = tuple(change for change in changes if change.at < limit)
        faults = Schedule.of(shortened, limit).faults
        return dataclasses.replace(spec, faults=faults, rates=rates, time_limit_s=float(limit_s)), list(self._comments)
