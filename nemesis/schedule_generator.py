"""Emits the operations of a schedule at their times, or later if the cluster is not ready for them."""

import math
from collections import Counter
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.generators import later
from quorumquake.harness.core.interfaces import PENDING, Context, Pending
from quorumquake.harness.core.op import NEMESIS, WAIT_FOR, WAITED, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.agenda import Agenda, AgendaEntry, LateSplits
from quorumquake.nemesis.client_recovery import ClientRecovery
from quorumquake.nemesis.fault import InstantFault
from quorumquake.nemesis.membership_faults import StoreReplacement
from quorumquake.nemesis.outage_turn import OutageTurn
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import MARGIN_NS, SHORTEST_NS
from quorumquake.nemesis.steps import LATE_MS, MISSED, Moment, Steps, why_failed
from quorumquake.nemesis.written_order import ON_TIME_NS, WrittenOrder

RETRY_NS: Final = 2 * SECOND
MAX_ATTEMPTS: Final = 6
MAX_ATTEMPTS_UNVERIFIED: Final = 30  # for a written fault, or a kind of which no fault was verified in this run
MAX_REPAIRS: Final = 5  # attempts in a row of a drill
POLL_NS: Final = 200 * MILLISECOND  # until an operation that has to wait is considered again
PATIENCE_NS: Final = 30 * SECOND  # the longest wait for the clients to recover; an election takes 10 to 20 s
CALM_WAIT_NS: Final = 15 * SECOND  # the longest that a fault waits for a calm cluster
IN_ORDER_NS: Final = 300 * MILLISECOND  # the longest that a written step waits for one with the same name
_CALM_START_SHARE: Final = 1 / 8  # of the time limit
_AT_A_MAJORITY: Final = ("majority", "stores", "pds", "all")


class ScheduleGenerator:
    """Emits the operations of a schedule (a ``harness.core.interfaces.Generator``).

    Each fault ends at its own time, whatever other operations are under way. A fault may be impossible at its time, for
    instance because the leader that should move is missing. It is then tried again a little later. If no fault of its
    kind was verified so far, it is tried even after its planned stop, so that every requested kind occurs. No fault
    starts so late that it cannot end within the main phase.

    On a real cluster, elections take long. There a disruptive fault waits until all clients have recovered from the
    last one, and then lasts as long as planned. One that takes a majority away also waits while a store is replaced,
    which needs that majority. With ``one_at_a_time``, a lasting fault also waits until no other one is in force. With
    ``late_splits``, it adds the faults that these plan.

    An outage is due one calm before its start. It ends all other faults, and none starts until its ``turn`` is over.
    It lasts as long as planned, even beyond the time limit.

    With ``keeps_times``, a person has written the faults. They then wait only for an outage, ``one_at_a_time``,
    ``held`` and the repairs of ``nemesis.written_order``, and none overtakes one that waits. One that begins late keeps
    its length, but fails if it has missed its order or overlap. They may follow each other; see ``nemesis.steps``.

    If ``measured`` is set too, they are a row of a drill. Each has one attempt, and its length counts from the moment
    when it is in force; an outage has no calm. The first failure ends all of them, and ``failure`` says why.

    Faults that come by ``add`` have one attempt, and are undone at once if that fails.

    Set ``awaits_clients`` to False if the operations of the clients say nothing about the cluster's recovery.

    Times count from the first call of ``next``. No fault starts while ``held`` is set. With ``skips_held``, those
    that are due meanwhile do not start afterwards either, unless no fault of their kind was verified.
    """

    def __init__(
        self,
        schedule: Schedule,
        *,
        real: bool = False,
        one_at_a_time: bool = False,
        keeps_times: bool = False,
        measured: bool = False,
        late_splits: LateSplits | None = None,
        turn: OutageTurn | None = None,
    ) -> None:
        self._turn = turn or OutageTurn()
        self._late_splits = late_splits
        self._one_at_a_time = one_at_a_time
        self._keeps_times = keeps_times
        self._measured = measured
        self.failure = ""
        self.held = False
        self.skips_held = False
        self.awaits_clients = True
        self._faults: dict[int, PlannedFault] = {}  # those whose start is known
        self._limit = schedule.limit_ns
        self._agenda = Agenda(self._queue_of)
        self._outages: dict[int, int] = {}  # when each is due
        self._steps = Steps(schedule.faults)
        self._order = WrittenOrder(schedule.faults, self._faults, is_patient=measured)
        self._failed: set[int] = set()
        self._added: dict[int, int] = {}  # by ``add``, each with its earliest stop
        self._plan(self._steps.free)
        self._attempts: Counter[tuple[str, object]] = Counter()  # that have failed, by the key of the operation
        self._turns: Counter[str] = Counter()  # the operations that have begun, by name
        self._verified: set[str] = set()  # the kinds of which a fault was verified
        self._origin: int | None = None
        self._open: dict[tuple[str, object], tuple[Op, int]] = {}  # the operations under way, and when they began
        self._real = real
        self._has_new_store = False
        self._disruptions: set[int] = set()  # the ids of the faults in force that disrupt or slow
        self._clients = ClientRecovery(0)
        disruptive = {fault.kind for fault in schedule.faults if FAULTS[fault.kind].recovery_ms}
        # In a short run the wait is shorter, so that every kind occurs.
        self._patience = min(PATIENCE_NS, min([self._limit, *self._outages.values()]) / 2 / max(len(disruptive), 1))

    def _plan(self, faults: Iterable[PlannedFault]) -> None:
        """Put the starts of these faults on the agenda, or their waits."""
        for fault in faults:
            self._faults[fault.id] = fault
            if fault.kind in OUTAGE_KINDS and not self._measured:
                self._outages[fault.id] = fault.start - self._turn.calm_ns
            op = fault.wait_op() if fault.wait else fault.start_op()
            self._agenda.add(self._outages.get(fault.id, fault.start), op)

    def add(self, fault: PlannedFault) -> None:
        """Add a completed fault with a new id. If its start is in the future, it runs as if it had been written."""
        self._added[fault.id] = 0
        self._plan([fault])

    def shorten(self, fault: PlannedFault) -> None:
        """Replace an added fault by one with a shorter duration."""
        self._faults[fault.id] = fault
        self._agenda.advance_stop(fault.id, max(fault.stop, self._added[fault.id]))

    def _reach(self, fault: PlannedFault, moment: Moment, now: int) -> None:
        if fault.id not in self._failed:
            self._plan(self._steps.reach(fault, moment, now))

    def _fail(self, fault: PlannedFault, why: str) -> None:
        """Keep the followers of a fault from starting. In a row of a drill, end all faults."""
        self._failed.add(fault.id)
        if self._measured:
            step = f"step {fault.name or fault.order.step} ({fault.kind})" if fault.order else fault.kind
            self.failure = self.failure or f"{step} {why}"
            self._steps.drop()
            self._agenda.drop_starts()
            self.end_all()

    def _queue_of(self, op: Op) -> object:
        """Return the key of the queue in which ``op``, the start of a fault, waits until it may run.

        Starts with equal keys wait and expire for equal reasons.
        """
        fault = self._faults[op.value["id"]]
        if fault.id in self._outages or self._keeps_times:
            return fault.id
        return op.f, min(fault.duration, SHORTEST_NS), self._real and _takes_majority(fault)

    def next(self, ctx: Context) -> Op | Pending | None:
        """The next operation that is due and may begin."""
        if self._origin is None:
            self._origin = ctx.time
            self._clients = ClientRecovery(sum(isinstance(thread, int) for thread in ctx.processes))
        now = ctx.time - self._origin
        if not any(isinstance(thread, str) for thread in reversed(ctx.free)):
            return PENDING
        due = self._agenda.due(now, lambda op: self._is_too_late(op, now))
        if self._outages and self._turn.fault_id is None:
            self._turn.fault_id = next((each.fault_id for each in due if each.fault_id in self._outages), None)
        if any(each.is_start and each.fault_id == self._turn.fault_id for each in due):
            self._agenda.stop_by(now + RETRY_NS)
        if entry := self._first_ready(due, now):
            op = self._with_delay(entry.op, now)
            self._begin(entry, now)
            return op.replace(time=ctx.time)
        if not self._agenda:
            return PENDING if self._open else None
        following = self._agenda.following(now)
        if following is None or (due and following > now + POLL_NS):
            following = now + POLL_NS
        return later(ctx, self._origin + following)

    def _first_ready(self, due: list[AgendaEntry], now: int) -> AgendaEntry | None:
        """Return the operation that begins now. Written faults keep their order and overlaps while one has to wait."""
        if not self._keeps_times or self._turn.fault_id is not None:
            ranked = sorted(due, key=lambda each: self._rank(each.op, now))
            return next((entry for entry in ranked if not self._must_wait(entry.op, now)), None)
        waiting: list[PlannedFault] = []
        overlapping: list[PlannedFault] = []  # those of them for which other faults may last longer
        for entry in due:
            fault = self._faults[entry.fault_id]
            if not entry.is_start:
                is_held = any(self._order.begins_during(other, fault) for other in overlapping)
            else:
                is_held = any(self._order.follows(fault, other) for other in waiting)
            if not (is_held or self._must_wait(entry.op, now)):
                return entry
            if entry.is_start:
                waiting.append(fault)
                if not (self._one_at_a_time or self.held) and now - entry.time < PATIENCE_NS:
                    overlapping.append(fault)
        return None

    def _rank(self, op: Op, now: int) -> int:
        """Return where an operation stands among those that are due; the lowest comes first.

        Faults that need a calm cluster come last, because a run can be valid without them, and their kinds take turns.
        But the start is the calmest time of a run, so there each of these kinds has its first turn before all others.
        """
        if not self._needs_calm(op):
            return 0
        turns = self._turns[op.f]
        return -1 if not turns and now < self._limit * _CALM_START_SHARE else 1 + turns

    def _begin(self, entry: AgendaEntry, now: int) -> None:
        self._agenda.remove(entry)
        self._turns[entry.op.f] += 1
        self._open[_key(entry.op)] = (entry.op, now)
        fault = self._faults[entry.fault_id]
        if not entry.is_start:
            self._order.begin_repair(fault)
            self._reach(fault, "ending", now)
        elif entry.op.f != WAIT_FOR:
            if self._keeps_times:
                self._order.begin(fault, now)
            self._reach(fault, "begun", now)

    def _with_delay(self, op: Op, now: int) -> Op:
        """Add ``LATE_MS`` and ``MISSED`` to the start of a late written fault. An outage is never late itself."""
        fault = self._faults[op.value["id"]]
        is_outage = fault.id in self._outages
        if not self._keeps_times or _is_stop(op) or (now - fault.start <= ON_TIME_NS and not is_outage):
            return op
        late = {} if is_outage else {LATE_MS: (now - fault.start) // MILLISECOND}
        missed = op.f != WAIT_FOR and self._order.missed(fault, math.inf if is_outage else self._limit - now)
        return op.replace(value={**op.value, **late, **({MISSED: missed} if missed else {})})

    @property
    def is_quiet(self) -> bool:
        """Whether no fault is in force, and none starts or stops."""
        return all(f == WAIT_FOR for f, _ in self._open) and not self._agenda.has_stops

    @property
    def is_done(self) -> bool:
        """Whether no operation is left."""
        return not (self._open or self._agenda)

    def end_all(self) -> None:
        """Let all faults in force end now."""
        self._agenda.stop_now()

    def disturb(self, now: int) -> None:
        """Record a disruption from outside the schedule; the next disruptive fault waits until clients recover."""
        self._clients.disturb(now)

    def _needs_calm(self, op: Op) -> bool:
        return FAULTS[self._faults[op.value["id"]].kind].needs_calm

    def _is_too_late(self, op: Op, now: int) -> bool:
        fault = self._faults[op.value["id"]]
        if fault.id in self._outages:
            return now > self._limit and fault.id != self._turn.fault_id
        if self._keeps_times:
            return now > max(fault.start, self._limit - MARGIN_NS)
        if self._needs_calm(op) and now > fault.start + CALM_WAIT_NS:
            return True
        if self.held and self.skips_held and fault.kind in self._verified:
            return True
        return now > fault.start and not self._fits(fault, now)

    def _fits(self, fault: PlannedFault, start: int) -> bool:
        """Whether the fault can end within the main phase if it starts then."""
        return start + min(fault.duration, SHORTEST_NS) + self._steps_ns(fault) <= self._limit - MARGIN_NS

    def _steps_ns(self, fault: PlannedFault) -> float:
        """Return the time that a real run reserves to inject and undo a drawn fault; less in a short run."""
        if not self._real or self._keeps_times:
            return 0
        return min(FAULTS[fault.kind].real_ms * MILLISECOND, self._limit / 2 - SHORTEST_NS)

    def _must_wait(self, op: Op, now: int) -> bool:
        if op.f == WAIT_FOR:
            return False
        if self._waits_for_namesake(op, now):
            return True
        if _is_stop(op):
            return False
        if self._turn.fault_id is not None:
            return not (op.value["id"] == self._turn.fault_id and self.is_quiet and self._turn.has_rested())
        return self._waits_for_others(op, now)

    def _waits_for_namesake(self, op: Op, now: int) -> bool:
        """Whether ``op`` must follow an open operation with its name. Two instant faults would share their means."""
        began = [time for other, time in self._open.values() if other.f == op.f]
        fault = self._faults[op.value["id"]]
        may_overlap = self._keeps_times and fault.duration > 0
        return bool(began) and not (may_overlap and (fault.wait or now - min(began) >= IN_ORDER_NS))

    def _waits_for_others(self, op: Op, now: int) -> bool:
        starting = [other for other, _ in self._open.values() if not _is_stop(other)]
        fault = self._faults[op.value["id"]]
        is_held = self.held or (self._one_at_a_time and fault.duration > 0 and self._has_lasting())
        if is_held or self._keeps_times:
            return is_held or self._order.awaits_repair(fault)
        if any(_is_exclusive(other) for other in starting) or (starting and _is_exclusive(op)):
            return True
        kind = FAULTS[fault.kind]
        others = [FAULTS[self._faults[op.value["id"]].kind] for op in starting]
        if kind.needs_calm:
            is_disturbed = bool(self._disruptions) or not self._clients.most_recovered(now)
            return is_disturbed or any(each.needs_calm or each.recovery_ms or each.slows for each in others)
        is_last_chance = fault.kind not in self._verified and not self._fits(fault, now + POLL_NS)
        if not self._real or not kind.recovery_ms or is_last_chance:
            return False
        return any(each.needs_calm for each in others) or self._waits_for_recovery(fault, now)

    def _waits_for_recovery(self, fault: PlannedFault, now: int) -> bool:
        is_recovering = now - self._clients.disturbed_at < self._patience and not self._clients.all_recovered(now)
        return is_recovering or (_takes_majority(fault) and self._is_replacing())

    def _is_replacing(self) -> bool:
        """Whether a store joins, holds regions or leaves."""
        return self._has_new_store or any(f.endswith(StoreReplacement.kind) for f, _ in self._open)

    def _has_lasting(self) -> bool:
        """Whether a lasting fault starts, is in force or stops."""
        is_changing = any(self._faults[op.value["id"]].duration and op.f != WAIT_FOR for op, _ in self._open.values())
        return is_changing or self._agenda.has_stops

    def update(self, op: Op) -> None:
        """Track the clients' recovery by their operations; when a nemesis operation ends, plan its stop or retry."""
        now = op.time - (self._origin or 0)
        if op.process != NEMESIS:
            if self._real and self.awaits_clients:
                self._clients.observe(op, now)
            if self._late_splits is not None:
                self._late_splits.observe(op)
        elif _key(op) in self._open:
            current, began = self._open[_key(op)]
            fault = self._faults[current.value["id"]]
            if FAULTS[fault.kind].recovery_ms:
                self._clients.disturb(now)
            if "evidence" in (op.value or {}):  # else it is the invocation
                del self._open[_key(op)]
                done = op.replace(time=now)
                if op.f == WAIT_FOR:
                    self._after_wait(fault, done)
                elif _is_stop(op):
                    self._after_stop(fault, current, done)
                else:
                    self._after_start(fault, current, began, done)

    def _after_wait(self, fault: PlannedFault, done: Op) -> None:
        """Start the fault at once if its wait has succeeded."""
        if why := why_failed(done):
            self._fail(fault, why)
        elif not self.failure:
            self._faults[fault.id] = replace(fault, start=done.time)
            start = fault.start_op()
            waited = {WAITED: done.value["evidence"]["measured"][WAITED]}
            self._agenda.add(done.time, start.replace(value={"id": fault.id, **waited, **start.value}))

    def _after_start(self, fault: PlannedFault, current: Op, began: int, done: Op) -> None:
        """Plan the stop and the followers, or another attempt if the start has failed."""
        again = done.time + RETRY_NS
        if done.error:
            self._order.forget(fault)
        else:
            self._track_in_force(fault, done)
        verified = bool(done.value["evidence"].get("verified"))
        if verified:
            self._verified.add(fault.kind)
        if self._late_splits is not None:
            self._add_splits(self._late_splits.after(fault, done.time, verified=verified))
        if done.error and self._may_retry(fault, again):
            self._agenda.add(again, current)
            return
        if why := why_failed(done):
            self._fail(fault, why)
        if fault.id in self._added:
            self._added[fault.id] = done.time + SHORTEST_NS
        if fault.duration:
            self._agenda.add(self._stop_of(fault, began, done), fault.stop_op(), stop=True)
        self._reach(fault, "in force" if fault.duration else "ended", done.time)

    def _after_stop(self, fault: PlannedFault, current: Op, done: Op) -> None:
        """Plan the followers, or repeat a stop that has failed."""
        if done.error and (not self._measured or self._count_failure(current) < MAX_REPAIRS):
            self._agenda.add(done.time + RETRY_NS, current, stop=True)
            return
        self._track_in_force(fault, done)
        self._order.end(fault)
        if fault.id in self._outages:
            self._turn.end()
        if why_failed(done):
            self._fail(fault, "has a repair that was not verified")
        self._reach(fault, "ended", done.time)

    def _track_in_force(self, fault: PlannedFault, done: Op) -> None:
        """After a successful start or stop, record whether the fault now disrupts the cluster or has added a store."""
        if fault.kind == StoreReplacement.kind:
            self._has_new_store = not _is_stop(done)
        kind = FAULTS[fault.kind]
        if fault.duration and (kind.recovery_ms or kind.slows):
            if _is_stop(done):
                self._disruptions.discard(fault.id)
            else:
                self._disruptions.add(fault.id)

    def _add_splits(self, splits: list[PlannedFault]) -> None:
        """Put each of these splits on the agenda if it can end within the main phase."""
        for split in splits:
            if self._fits(split, split.start):
                self._faults[split.id] = split
                self._agenda.add(split.start, split.start_op())

    def _stop_of(self, fault: PlannedFault, began: int, done: Op) -> int:
        """Return when to undo a fault, in ns. Its injection began at ``began``, and completed with ``done``."""
        now = done.time
        if fault.id in self._outages or self._measured:
            return now if done.error or self.failure else now + fault.duration
        if fault.id in self._added and fault.id in self._failed:
            return now
        if done.error:
            return max(fault.stop, now)
        is_moved = self._keeps_times and began - fault.start > ON_TIME_NS
        since = now if self._order.has_companion(fault) else began if self._real or is_moved else fault.start
        stop = max(since + fault.duration, now + SHORTEST_NS)
        last = self._limit - MARGIN_NS - self._steps_ns(fault)
        return stop if math.isinf(last) else max(now, min(stop, int(last)))

    def _count_failure(self, op: Op) -> int:
        self._attempts[_key(op)] += 1
        return self._attempts[_key(op)]

    def _may_retry(self, fault: PlannedFault, when: int) -> bool:
        attempts = self._count_failure(fault.start_op())
        kind = FAULTS[fault.kind]
        if self._measured or fault.id in self._added or not kind.tried_again or attempts == kind.most_attempts:
            return False
        if self._keeps_times or fault.kind not in self._verified:
            return attempts < MAX_ATTEMPTS_UNVERIFIED
        return attempts < MAX_ATTEMPTS and (not fault.duration or when < fault.stop)


def _key(op: Op) -> tuple[str, object]:
    """Return what the invocation and the completion of an operation of the nemesis have in common."""
    return op.f, op.value.get("id") if isinstance(op.value, dict) else None


def _is_stop(op: Op) -> bool:
    return op.f.startswith("stop-")


def _takes_majority(fault: PlannedFault) -> bool:
    return bool(FAULTS[fault.kind].recovery_ms) and fault.plan.get("on") in _AT_A_MAJORITY


def _is_exclusive(op: Op) -> bool:
    fault = FAULTS.get(op.f)
    return isinstance(fault, InstantFault) and fault.exclusive
