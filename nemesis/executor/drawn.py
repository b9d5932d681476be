"""The policy for drawn faults: each waits until the cluster is ready for it, so that every requested kind occurs."""

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import Final, override

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.executor.agenda import AgendaEntry
from quorumquake.nemesis.executor.client_recovery import ClientRecovery
from quorumquake.nemesis.executor.outcome import Outcome
from quorumquake.nemesis.executor.policy import PATIENCE_NS, POLL_NS, Policy
from quorumquake.nemesis.fault import Fault, InstantFault
from quorumquake.nemesis.membership_faults import StoreReplacement
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import SHORTEST_NS

MAX_ATTEMPTS: Final = 6
_CALM_WAIT_NS: Final = 15 * SECOND  # the longest that a fault waits for a calm cluster
_CALM_START_SHARE: Final = 1 / 8  # of the time limit
_AT_A_MAJORITY: Final = ("majority", "stores", "pds", "all")


class Drawn(Policy):
    """No fault starts so late that it cannot end within the main phase.

    If no fault of a kind was verified so far, the next one is tried even after its planned stop.

    On a real cluster, elections take long. There a disruptive fault waits until all clients have recovered from the
    last one, and then lasts as long as planned. One that takes a majority away also waits while a store is replaced,
    which needs that majority.

    The faults of TiDB come beside the others, so that neither layer takes the other's time. They only keep apart from
    those at a majority, because TiDB cannot start without PD.

    Args:
        schedule: the faults.
        real: whether the cluster is a real one.
        awaits_clients: False if the operations of the clients say nothing about the cluster's recovery.
        skips_held: whether to drop the faults that are due during a hold, unless none of their kind was verified.
        tidbs: the TiDB servers.
        most_repairs: see ``Policy``.
    """

    def __init__(
        self,
        schedule: Schedule,
        *,
        real: bool,
        awaits_clients: bool = True,
        skips_held: bool = False,
        tidbs: Collection[str] = (),
        most_repairs: float = math.inf,
    ) -> None:
        super().__init__(schedule, real=real)
        self.most_repairs = most_repairs
        self._awaits_clients = real and awaits_clients
        self._skips_held = skips_held
        self._tidbs = frozenset(tidbs)
        self._disruptive_kinds = {fault.kind for fault in schedule.faults if FAULTS[fault.kind].recovery_ms}
        self._patience: float = PATIENCE_NS
        self._clients = ClientRecovery(0)
        self._begun: Counter[str] = Counter()  # operations, by name
        self._verified: set[tuple[str, bool]] = set()  # the sorts of which a fault was verified
        self._disruptions: dict[int, PlannedFault] = {}  # the faults in force that disrupt or slow, by id
        self._has_new_store = False

    @override
    def prepare(self, ctx: Context, until_ns: float) -> None:
        self._clients = ClientRecovery(sum(isinstance(thread, int) for thread in ctx.processes))
        # In a short run the wait is shorter, so that every kind occurs.
        self._patience = min(PATIENCE_NS, until_ns / 2 / max(len(self._disruptive_kinds), 1))

    @override
    def observe(self, op: Op, now: int) -> None:
        if self._awaits_clients:
            self._clients.observe(op, now)

    @override
    def disturb(self, now: int) -> None:
        self._clients.disturb(now)

    @override
    def begin(self, entry: AgendaEntry, now: int) -> Op:
        self._begun[entry.op.f] += 1
        if self._needs_recovery(entry.fault):
            self.disturb(now)
        return entry.op

    @override
    def complete(self, entry: AgendaEntry, done: Op) -> None:
        fault, kind = entry.fault, FAULTS[entry.fault.kind]
        if self._needs_recovery(fault):
            self.disturb(done.time)
        if entry.is_injection and done.value["evidence"].get("verified"):
            self._verified.add(self._sort_of(fault))
        if done.error or entry.is_wait:
            return
        if fault.kind == StoreReplacement.kind:
            self._has_new_store = entry.is_start
        if not entry.is_start:
            self._disruptions.pop(fault.id, None)
        elif fault.duration and (kind.recovery_ms or kind.slows):
            self._disruptions[fault.id] = fault

    @override
    def queue_of(self, fault: PlannedFault) -> object:
        return self._sort_of(fault), min(fault.duration, SHORTEST_NS), self._real and _takes_majority(fault)

    @override
    def is_too_late(self, fault: PlannedFault, now: int, *, is_held: bool) -> bool:
        if FAULTS[fault.kind].needs_calm and now > fault.start + _CALM_WAIT_NS:
            return True
        if is_held and self._skips_held and self._sort_of(fault) in self._verified:
            return True
        return now > fault.start and not self.fits(fault, now)

    @override
    def choose(
        self, due: Sequence[AgendaEntry], now: int, is_ready: Callable[[AgendaEntry], bool], *, may_overlap: bool
    ) -> AgendaEntry | None:
        return next(filter(is_ready, sorted(due, key=lambda entry: self._rank(entry, now))), None)

    def _rank(self, entry: AgendaEntry, now: int) -> int:
        """Return where an operation stands among those that are due; the lowest comes first.

        Faults that need a calm cluster come last, because a run can be valid without them, and their kinds take turns.
        But the start is the calmest time of a run, so there each of these kinds has its first turn before all others.
        """
        if not FAULTS[entry.fault.kind].needs_calm:
            return 0
        turns = self._begun[entry.op.f]
        return -1 if not turns and now < self._limit * _CALM_START_SHARE else 1 + turns

    @override
    def must_wait(self, fault: PlannedFault, under_way: Collection[AgendaEntry], now: int) -> bool:
        kind = FAULTS[fault.kind]
        starting = [FAULTS[entry.fault.kind] for entry in under_way if entry.is_start]
        if starting and any(map(_is_exclusive, [kind, *starting])):
            return True
        if kind.needs_calm:
            is_disturbed = bool(self._disruptions) or not self._clients.most_recovered(now)
            return is_disturbed or any(other.needs_calm or other.recovery_ms or other.slows for other in starting)
        is_last_chance = self._sort_of(fault) not in self._verified and not self.fits(fault, now + POLL_NS)
        if not self._real or not kind.recovery_ms or is_last_chance:
            return False
        present = [*self._disruptions.values(), *(entry.fault for entry in under_way if entry.is_start)]
        if self._is_on_tidb(fault):
            return any(map(_takes_majority, present))
        if _takes_majority(fault) and any(map(self._is_on_tidb, present)):
            return True
        is_recovering = now - self._clients.disturbed_at < self._patience and not self._clients.all_recovered(now)
        is_replacing = self._has_new_store or any(entry.fault.kind == StoreReplacement.kind for entry in under_way)
        return is_recovering or any(other.needs_calm for other in starting) or (is_replacing and _takes_majority(fault))

    @override
    def may_retry(self, outcome: Outcome, when: int) -> bool:
        fault = outcome.fault
        is_worthwhile = outcome.failed_starts < MAX_ATTEMPTS and (not fault.duration or when < fault.stop)
        return super().may_retry(outcome, when) and (is_worthwhile or self._sort_of(fault) not in self._verified)

    def _is_on_tidb(self, fault: PlannedFault) -> bool:
        nodes = fault.plan.get("nodes")
        return bool(nodes) and self._tidbs.issuperset(nodes)

    def _needs_recovery(self, fault: PlannedFault) -> bool:
        """Return whether later faults wait until the clients have recovered from this one."""
        return bool(FAULTS[fault.kind].recovery_ms) and not self._is_on_tidb(fault)

    def _sort_of(self, fault: PlannedFault) -> tuple[str, bool]:
        """Return its kind and layer: the kill of a TiDB does not stand for that of a store."""
        return fault.kind, self._is_on_tidb(fault)

    @override
    def _reserved_ns(self, fault: PlannedFault) -> float:
        return min(FAULTS[fault.kind].real_ms * MILLISECOND, self._limit / 2 - SHORTEST_NS) if self._real else 0


def _takes_majority(fault: PlannedFault) -> bool:
    return bool(FAULTS[fault.kind].recovery_ms) and fault.plan.get("on") in _AT_A_MAJORITY


def _is_exclusive(kind: Fault) -> bool:
    return isinstance(kind, InstantFault) and kind.exclusive
