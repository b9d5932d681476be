"""Emits the operations of a schedule's steps at their times, or later if the cluster is not ready for them."""

from collections.abc import Callable, Iterable
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.generators import NextOp, later
from quorumquake.harness.core.interfaces import PENDING, Context
from quorumquake.harness.core.op import NEMESIS, WAIT_FOR, WAITED, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.executor.agenda import Agenda, AgendaEntry
from quorumquake.nemesis.executor.late_splits import LateSplits
from quorumquake.nemesis.executor.outage_turn import OutageTurn
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.executor.policy import POLL_NS, Policy
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import SHORTEST_NS
from quorumquake.nemesis.steps import Moment, Steps, why_failed

RETRY_NS: Final = 2 * SECOND

type Listener = Callable[[Outcome], None]


class Executor:
    """Carries out steps (a ``harness.core.interfaces.Generator``): the wait of each, its injection and its repair.

    Each lasting fault gets a repair at its own time, whatever else is under way, and even if its injection has failed.
    Steps may follow each other; see ``nemesis.steps``. A step of the kind ``WAIT_FOR`` only waits.

    Args:
        schedule: the steps.
        policy: decides when they begin, end and are retried.
        one_at_a_time: whether a lasting fault waits until no other one is in force.
        turn: with it, an outage is due one calm before its start. It ends all other faults, and none starts until it
            is over. It lasts as long as planned, even beyond the time limit.
        late_splits: adds steps in a long run.
        listener: receives the outcome of a step whenever one of its operations has ended.

    Attributes:
        origin: the time of the first call of ``next`` on the history's clock. All other times count from then.
        failure: which step has failed first, and why; empty if none has.
    """

    def __init__(
        self,
        schedule: Schedule,
        policy: Policy,
        *,
        one_at_a_time: bool = False,
        turn: OutageTurn | None = None,
        late_splits: LateSplits | None = None,
        listener: Listener | None = None,
    ) -> None:
        self.origin = 0
        self.failure = ""
        self._limit = schedule.limit_ns
        self._policy = policy
        self._one_at_a_time = one_at_a_time
        self._turn = turn or OutageTurn()
        self._outage_kinds = OUTAGE_KINDS if turn else ()
        self._late_splits = late_splits
        self._listener = listener
        self._has_begun = self._is_held = self._is_aborted = False
        self._agenda = Agenda(lambda entry: entry.fault.id if entry.outcome.is_outage else policy.queue_of(entry.fault))
        self._open: dict[tuple[str, object], AgendaEntry] = {}  # the operations under way, with the time of their begin
        self._steps = Steps(schedule.faults)
        self._add_all(self._steps.free)
        outages = (fault for fault in self._steps.free if fault.kind in self._outage_kinds)
        self._until = min([self._limit, *(fault.start - self._turn.calm_ns for fault in outages)])

    # What a caller can ask for.

    def add(self, fault: PlannedFault) -> Outcome:
        """Carry out a further step, which has a complete plan and a new id. Return its outcome, which is still open."""
        outcome = Outcome(fault, is_outage=fault.kind in self._outage_kinds)
        due = fault.start - self._turn.calm_ns if outcome.is_outage else fault.start
        self._agenda.add(due, fault.wait_op() if fault.wait else fault.start_op(), outcome)
        return outcome

    def shorten(self, outcome: Outcome, stop: int) -> None:
        """Let a lasting fault end at this time, unless it ends earlier. It still lasts ``SHORTEST_NS``."""
        duration = max(stop - outcome.fault.start, SHORTEST_NS)
        if duration < outcome.fault.duration and not outcome.why_failed:
            outcome.fault = replace(outcome.fault, duration=duration)
            if outcome.injected_at is not None:
                self._agenda.stop_by(max(outcome.fault.stop, outcome.injected_at + SHORTEST_NS), only=outcome)

    def end_all(self) -> None:
        """Undo all faults in force now."""
        self._agenda.stop_by(0)

    def abort(self) -> None:
        """Undo all faults now, or as soon as they are in force, and start no other."""
        self._is_aborted = True
        self._steps.drop()
        self._agenda.drop_starts()
        self.end_all()

    def hold(self, *, is_held: bool) -> None:
        """Keep faults from starting, or let them start again."""
        self._is_held = is_held

    def disturb(self, now: int) -> None:
        """Record a disruption from outside the schedule; the next drawn fault may wait until the clients recover."""
        self._policy.disturb(now)

    @property
    def is_quiet(self) -> bool:
        """Whether no fault is in force, and none starts or stops."""
        return all(entry.is_wait for entry in self._open.values()) and not self._agenda.has_stops

    @property
    def is_done(self) -> bool:
        """Whether no operation is left."""
        return not (self._open or self._agenda)

    # Beginning an operation.

    def next(self, ctx: Context) -> NextOp:
        """Return the next operation that is due and may begin."""
        if not self._has_begun:
            self._has_begun, self.origin = True, ctx.time
            self._policy.prepare(ctx, self._until)
        now = ctx.time - self.origin
        if not any(isinstance(thread, str) for thread in reversed(ctx.free)):
            return PENDING
        due = self._agenda.due(now, lambda entry: self._is_too_late(entry, now))
        if due and (entry := self._choose(due, now)):
            return self._begin(entry, now).replace(time=ctx.time)
        if not self._agenda:
            return PENDING if self._open else None
        following = self._agenda.following(now)
        if following is None or (due and following > now + POLL_NS):
            following = now + POLL_NS
        return later(ctx, self.origin + following)

    def _is_too_late(self, entry: AgendaEntry, now: int) -> bool:
        if entry.outcome.is_outage:
            return now > self._limit and entry.fault.id != self._turn.fault_id
        return self._policy.is_too_late(entry.fault, now, is_held=self._is_held)

    def _choose(self, due: list[AgendaEntry], now: int) -> AgendaEntry | None:
        """Return the operation that begins now. An outage that is due takes its turn, and ends the other faults."""
        turn = self._turn
        if turn.fault_id is None:
            turn.fault_id = next((entry.fault.id for entry in due if entry.outcome.is_outage), None)
        if turn.fault_id is None:
            may_overlap = not (self._one_at_a_time or self._is_held)
            return self._policy.choose(due, now, lambda entry: self._is_ready(entry, now), may_overlap=may_overlap)
        if any(entry.is_start and entry.fault.id == turn.fault_id for entry in due):
            self._agenda.stop_by(now + RETRY_NS)
        return next((entry for entry in due if self._is_ready(entry, now)), None)

    def _is_ready(self, entry: AgendaEntry, now: int) -> bool:
        if entry.is_wait:
            return True
        fault, under_way = entry.fault, self._open.values()
        same_name = [other.time for other in under_way if other.op.f == entry.op.f]
        if same_name and not self._policy.may_overtake(fault, now - min(same_name)):
            return False
        if not entry.is_start:
            return True
        if self._turn.fault_id is not None:
            return fault.id == self._turn.fault_id and self.is_quiet and self._turn.has_rested()
        if self._is_held or (self._one_at_a_time and fault.duration > 0 and self._has_lasting()):
            return False
        return not self._policy.must_wait(fault, under_way, now)

    def _has_lasting(self) -> bool:
        """Whether a lasting fault starts, is in force or stops."""
        is_changing = any(entry.fault.duration and not entry.is_wait for entry in self._open.values())
        return is_changing or self._agenda.has_stops

    def _begin(self, entry: AgendaEntry, now: int) -> Op:
        self._agenda.remove(entry)
        self._open[_key(entry.op)] = entry._replace(time=now)
        op = self._policy.begin(entry, now)
        if entry.is_injection:
            self._reach(entry.outcome, "begun", now)
        elif not entry.is_start and entry.outcome.repair_began_at is None:
            entry.outcome.repair_began_at = now
            self._reach(entry.outcome, "ending", now)
        return op

    # Ending an operation.

    def update(self, op: Op) -> None:
        """Receive an entry of the history. When an operation of a step has ended, plan what follows it."""
        now = op.time - self.origin
        if op.process != NEMESIS:
            self._policy.observe(op, now)
            if self._late_splits is not None:
                self._late_splits.observe(op)
        elif _key(op) in self._open and "evidence" in op.value:  # the invocation has no evidence
            entry, done = self._open.pop(_key(op)), op.replace(time=now)
            outcome = entry.outcome
            outcome.error = str(done.error or "")
            if entry.is_wait:
                self._after_wait(outcome, done)
            else:
                outcome.targets += [node for node in done.value.get("targets", ()) if node not in outcome.targets]
                (self._after_injection if entry.is_start else self._after_repair)(entry, done)
            self._policy.complete(entry, done)
            if self._listener:
                self._listener(outcome)

    def _after_wait(self, outcome: Outcome, done: Op) -> None:
        """Inject the fault at once if its wait has succeeded."""
        outcome.why_failed = why_failed(done)
        if outcome.why_failed:
            self._fail(outcome.fault, outcome.why_failed)
        if outcome.why_failed or self._is_aborted or outcome.fault.kind == WAIT_FOR:
            self._end(outcome, done.time)
            return
        outcome.fault = fault = replace(outcome.fault, start=done.time)
        start, waited = fault.start_op(), done.value["evidence"]["measured"][WAITED]
        self._agenda.add(done.time, start.replace(value={"id": fault.id, WAITED: waited, **start.value}), outcome)

    def _after_injection(self, entry: AgendaEntry, done: Op) -> None:
        """Plan the repair and the followers, or another attempt."""
        outcome, fault, now = entry.outcome, entry.fault, done.time
        if self._late_splits is not None:
            splits = self._late_splits.after(fault, now, verified=bool(done.value["evidence"].get("verified")))
            self._add_all(split for split in splits if self._policy.fits(split, split.start))
        if done.error:
            outcome.failed_starts += 1
            if not self._is_aborted and self._policy.may_retry(outcome, now + RETRY_NS):
                self._agenda.add(now + RETRY_NS, entry.op, outcome)
                return
        outcome.injected_at, outcome.why_failed = now, why_failed(done)
        if outcome.why_failed:
            self._fail(fault, outcome.why_failed)
        if fault.duration:
            self._agenda.add(self._stop_time(entry, now), fault.stop_op(), outcome, stop=True)
            self._reach(outcome, "in force", now)
        else:
            self._end(outcome, now)

    def _stop_time(self, injection: AgendaEntry, now: int) -> int:
        outcome = injection.outcome
        if self._is_aborted:
            return now
        if outcome.is_outage:
            return now if outcome.error else now + outcome.fault.duration
        return self._policy.stop_time(outcome, injection.time, now)

    def _after_repair(self, entry: AgendaEntry, done: Op) -> None:
        """Plan the followers, or another attempt."""
        outcome = entry.outcome
        outcome.is_unrepaired = bool(why_failed(done))
        if done.error:
            outcome.failed_repairs += 1
            if outcome.failed_repairs < self._policy.most_repairs:
                self._agenda.add(done.time + RETRY_NS, entry.op, outcome, stop=True)
                return
        if outcome.is_outage:
            self._turn.end()
        if outcome.is_unrepaired:
            self._fail(outcome.fault, "has a repair that was not verified")
        self._end(outcome, done.time)

    def _fail(self, fault: PlannedFault, why: str) -> None:
        step = f"step {fault.name or fault.order.step} ({fault.kind})" if fault.order else fault.kind
        self.failure = self.failure or f"{step} {why}"
        if self._policy.aborts_at_failure:
            self.abort()

    def _end(self, outcome: Outcome, now: int) -> None:
        outcome.ended_at = now
        self._reach(outcome, "ended", now)

    def _reach(self, outcome: Outcome, moment: Moment, now: int) -> None:
        """Plan the steps that follow this moment of a step, unless that has failed."""
        if not (outcome.why_failed or outcome.is_unrepaired):
            self._add_all(self._steps.reach(outcome.fault, moment, now))

    def _add_all(self, faults: Iterable[PlannedFault]) -> None:
        for fault in faults:
            self.add(fault)


def _key(op: Op) -> tuple[str, object]:
    """Return what the invocation and the completion of an operation of the nemesis have in common."""
    return op.f, op.value.get("id") if isinstance(op.value, dict) else None
