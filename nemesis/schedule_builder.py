"""Adds fault after fault to a schedule, according to the rules of ``nemesis.schedule.draw_schedule``."""

import itertools
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.clock_faults import ClockSkew
from quorumquake.nemesis.fault import Fault, InstantFault, LastingFault
from quorumquake.nemesis.network_faults import Partition
from quorumquake.nemesis.process_faults import Kill, Pause, Stop
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.targets import FaultParams

REST_NS = 1 * SECOND  # between two lasting faults of one kind
REPEAT_AFTER_NS = 3 * SECOND  # until a partition returns; by then clients have noticed that it healed
SHORTEST_NS = 1 * SECOND  # no lasting fault is shorter
SKEW_AFTER_NS = (1 * SECOND, 6 * SECOND)  # from the start of a partition to that of the clock skew beside it
OVERLAP_ONE_IN = 4  # disruptive faults: another fault may begin before the cluster has recovered
SKEW_CHANCE = (9, 10)  # that a cut-off leader also gets a clock skew, a pair that would rarely occur by chance
MARGIN_NS = 1 * MILLISECOND  # from the last stop to the time limit


class ElectionTimes(NamedTuple):
    """How long a region's leader and PD's leader must be away until another leader is elected."""

    region_ms: int
    pd_ms: int


class ScheduleBuilder:
    """Builds the list ``faults`` of a schedule one fault at a time, in rounds that contain every kind once."""

    def __init__(
        self,
        kinds: Sequence[str],
        topology: Topology,
        streams: Streams,
        limit_ns: int,
        elections: ElectionTimes | None = None,
    ) -> None:
        self.faults: list[PlannedFault] = []
        self._kinds = sorted(kinds, key=list(dict.fromkeys([*FAULTS, *kinds])).index)
        self._topology = topology
        self._streams = streams
        self._limit = limit_ns
        self._elections = elections
        self._rounds = 0
        # The places of each kind in the queue of faults that the rounds still need. A long run may queue thousands.
        self._queue: dict[str, deque[int]] = {kind: deque() for kind in self._kinds}
        self._places = itertools.count()
        self._last_stop = 0
        self._count = dict.fromkeys(kinds, 0)
        self._kind_free_at = dict.fromkeys(kinds, 0)  # when the next fault of a kind may start
        self._recovered_at = 0  # when the cluster has recovered from the last disruptive fault
        self._exclusive_until = 0  # when an exclusive fault ends, so that others may start

    def add_at_fixed_times(self, kind: str, times: Sequence[tuple[int, int]]) -> None:
        """Add faults of a kind at these starts with these durations, regardless of all other faults."""
        for number, (start, duration) in enumerate(times):
            plan = FAULTS[kind].draw(self._streams("fault", kind, number), self._topology)
            self._append(kind, start, duration, plan)

    @property
    def calm_start_ns(self) -> int:
        """Return the time needed at the start of a run for one fault of each kind that needs leaders."""
        return sum(FAULTS[kind].calm_ms for kind in self._kinds if not self._is_exhausted(kind)) * MILLISECOND

    def add_calm_start(self, start: int) -> None:
        """Add one fault of each kind that needs leaders, one after the other."""
        for kind in self._kinds:
            if FAULTS[kind].calm_ms and not self._is_exhausted(kind):
                self._add(kind, start)
                start += FAULTS[kind].calm_ms * MILLISECOND

    def put_first(self, kinds: Sequence[str]) -> None:
        """Begin the first round with these kinds, in this order."""
        self._start_round([kind for kind in self._kinds if not self._is_exhausted(kind)])
        for place, kind in enumerate(kinds, start=-len(kinds)):
            if self._queue.get(kind):
                self._queue[kind][0] = place

    def add_next(self, start: int) -> bool:
        """Add the next fault that may begin at ``start``, if there is one; return False if all kinds are exhausted."""
        possible = [kind for kind in self._kinds if not self._is_exhausted(kind)]
        if start < self._exclusive_until:
            return bool(possible)
        if not any(self._queue.values()):
            self._start_round(possible)
        ready = [kind for kind in possible if self._is_ready(kind, start)]
        # If all kinds left in this round must wait, the next round begins early, unless an exclusive fault is among
        # them: it would then never get its turn.
        exclusive = any(places and exclusive_ns(kind, self._topology) for kind, places in self._queue.items())
        if ready and not exclusive and not any(self._queue[kind] for kind in ready):
            self._start_round(possible)
        queued = [kind for kind in ready if self._queue[kind]]
        if queued:
            kind = self._first_possible(sorted(queued, key=lambda kind: self._queue[kind][0]))
            self._queue[kind].popleft()
            self._add(kind, start)
        return bool(possible)

    def _first_possible(self, queued: Sequence[str]) -> str:
        """Return the first queued kind, but put the run's first pause before a kill or stop of all nodes.

        After such a fault, there would be no process to freeze.
        """
        kind = queued[0]
        if Pause.kind in queued and not self._count[Pause.kind] and isinstance(FAULTS[kind], Kill | Stop):
            plan = FAULTS[kind].draw(self._streams("fault", kind, self._count[kind]), self._topology)
            return Pause.kind if plan["on"] == "all" else kind
        return kind

    def _start_round(self, possible: Sequence[str]) -> None:
        """Queue each ``possible`` kind of fault once, in a random order.

        Kinds that disrupt the cluster are spread evenly among the others. Kinds that must run alone come last.
        """
        order = self._streams("nemesis", "round", self._rounds).shuffle(self._kinds)
        self._rounds += 1
        places: list[tuple[int, bool, str]] = []
        for disruptive in (True, False):
            group = [kind for kind in order if bool(FAULTS[kind].recovery_ms) == disruptive]
            places += [((2 * i + 1) * len(order) // len(group), disruptive, kind) for i, kind in enumerate(group)]
        spread = [kind for *_, kind in sorted(places) if kind in possible]
        for kind in sorted(spread, key=lambda kind: exclusive_ns(kind, self._topology) > 0):
            self._queue[kind].append(next(self._places))

    def _is_exhausted(self, kind: str) -> bool:
        limit = FAULTS[kind].max_count(self._topology)
        return limit is not None and self._count[kind] >= limit

    def _is_ready(self, kind: str, start: int) -> bool:
        if self._kind_free_at[kind] > start:
            return False
        is_first = not self._count[kind]  # each kind occurs at least once, even if it has to overlap with others
        if alone_ns := exclusive_ns(kind, self._topology):
            others_ended = self._last_stop <= start
            is_late = start >= max(self._limit // 2, self._limit - alone_ns)
            is_alone = sum(map(len, self._queue.values())) == len(self._queue[kind]) == 1
            return is_alone and (others_ended or (is_first and is_late))
        return is_first or self._recovered_at <= start or not FAULTS[kind].recovery_ms

    def _add(self, kind: str, start: int) -> None:
        fault = FAULTS[kind]
        number = self._count[kind]
        self._count[kind] += 1
        stream = self._streams("fault", kind, number)
        plan = fault.draw(stream, self._topology)
        duration = 0
        if isinstance(fault, LastingFault):
            deposing = self._deposing_ns(fault, plan)
            least = deposing + fault.real_ms * MILLISECOND if deposing else SHORTEST_NS
            if number and start + least > self._limit:
                return
            # No fault lasts longer than a third of the run, unless an election does.
            drawn = min(fault.draw_duration_ns(stream, plan), max(SHORTEST_NS, self._limit // 3))
            duration = min(max(drawn, deposing), self._limit - MARGIN_NS - start)
        planned = self._append(kind, start, duration, plan)
        stop = planned.stop + exclusive_ns(kind, self._topology)
        if isinstance(fault, Partition):
            stop = self._add_companions(fault, planned, number)
        if isinstance(fault, LastingFault) or fault.recovery_ms:
            self._plan_recovery(fault, stop, self._streams("fault", kind, number, "recovery"))

    def _deposing_ns(self, fault: Fault, plan: FaultParams) -> int:
        """Return how long a fault must last to depose the leader at which it aims; 0 if it need not."""
        if self._elections is None or not fault.recovery_ms:
            return 0
        needed_ms = {"region-leader": self._elections.region_ms, "pd-leader": self._elections.pd_ms}
        return needed_ms.get(plan.get("on", ""), 0) * MILLISECOND

    def _plan_recovery(self, fault: Fault, stop: int, stream: Stream) -> None:
        self._kind_free_at[fault.kind] = stop + REST_NS
        if fault.recovery_ms:
            recovered = stop + stream.choice(fault.recovery_ms) * MILLISECOND
            self._kind_free_at[fault.kind] = max(stop + REST_NS, recovered)
            exclusive = exclusive_ns(fault.kind, self._topology) > 0
            if exclusive:
                self._exclusive_until = stop
            if stream.below(OVERLAP_ONE_IN) or exclusive:
                self._recovered_at = max(self._recovered_at, recovered)

    def _add_companions(self, fault: Partition, first: PlannedFault, number: int) -> int:
        """Schedule the repetitions of the partition ``first``; return when the last partition stops, in ns.

        If it cuts off a region's leader and the run has clock skews, add one beside it. ``number`` selects the random
        streams.
        """
        if first.plan["on"] == "region-leader" and ClockSkew.kind in self._kinds:
            self._add_skew(first, self._streams("fault", fault.kind, number, "beside"))
        stop = first.stop
        stream = self._streams("fault", fault.kind, number, "flaps")
        for repetition in range(1, fault.draw_repetitions(stream, first.plan, first.duration) + 1):
            if stop + REPEAT_AFTER_NS + first.duration + MARGIN_NS <= self._limit:
                plan = {**first.plan, "again": repetition}
                stop = self._append(first.kind, stop + REPEAT_AFTER_NS, first.duration, plan).stop
        return stop

    def _add_skew(self, partition: PlannedFault, stream: Stream) -> None:
        # It may begin late: a clock that is set back makes even an expired lease valid again.
        start = max(partition.start + stream.between(*SKEW_AFTER_NS), self._kind_free_at[ClockSkew.kind])
        if stream.chance(*SKEW_CHANCE) and start + SHORTEST_NS <= partition.stop:
            plan = ClockSkew().draw_beside_partition(stream, partition.plan)
            self._append(ClockSkew.kind, start, partition.stop - start, plan)
            self._kind_free_at[ClockSkew.kind] = partition.stop + REST_NS

    def _append(self, kind: str, start: int, duration: int, plan: FaultParams) -> PlannedFault:
        fault = PlannedFault(len(self.faults) + 1, kind, start, duration, plan)
        self.faults.append(fault)
        self._last_stop = max(self._last_stop, fault.stop)
        return fault


def exclusive_ns(kind: str, topology: Topology) -> int:
    """Return how long no other fault starts after one of this kind."""
    fault = FAULTS[kind]
    return fault.exclusive_ms(topology) * MILLISECOND if isinstance(fault, InstantFault) else 0
