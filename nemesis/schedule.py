"""The schedule of a run's faults, drawn from the seed before the run.

Each fault draws from its own random stream, named after its kind and its number among that kind. So the plans of one
kind do not depend on the other kinds.

Real servers take long to recover, so a short run with ``--nemesis all`` leaves out some faults, and moves others.
"""

import itertools
import math
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.planned import PlannedFault, WrittenPlan, exact_seconds
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import TABLE
from quorumquake.nemesis.drill import DrillPlan
from quorumquake.nemesis.fault import Fault, LastingFault
from quorumquake.nemesis.raft_strikes import TriggeredHold
from quorumquake.nemesis.registry import CHURN, FAULTS, NEMESES, RAFT, names_of
from quorumquake.nemesis.scenario_faults import ORDER_KEYS
from quorumquake.nemesis.schedule_builder import MARGIN_NS, ElectionTimes, ScheduleBuilder, exclusive_ns
from quorumquake.nemesis.sides import SIDE_KEYS, without_usual_direction
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.step_checks import complete_order, named_targets, order_words, require_clear_names
from quorumquake.nemesis.steps import begun_before, in_order
from quorumquake.nemesis.targets import FaultParams, describe_targets

_OF_TARGETS: Final = ("on", "nodes", "key", "to", "to_nodes", "direction")  # a plan has words for these
_HINTED_STEPS: Final = 10  # earlier ones that a message lists
PROOF_NS = 100 * MILLISECOND  # what the simulated cluster needs to prove most faults

# The usual time until clients succeed again after a leader has gone, without and with the settings of --deep.
ELECTION_NS: Final = 10 * SECOND
QUICK_ELECTION_NS: Final = 6 * SECOND
OUTAGE_NS: Final = 5 * SECOND  # what a disruptive fault takes besides that, unless it is slow
SLOW_NS: Final = frozendict({row.name: row.outage_s * SECOND for row in TABLE if row.outage_s})
KIND_NS: Final = 2 * SECOND  # the least time from the start of one kind to that of the next
CALM_END_NS: Final = 15 * SECOND
# The faults that every run of ``all`` in Docker begins with. The skew finds all processes running, and disrupts none.
OPENING: Final = ("clock-skew", "partition", "kill", "pause")
ALWAYS_KEPT: Final = ("partition", "kill", "clock")  # the nemeses that even the shortest of these runs has


class UpgradePlan(msgspec.Struct, frozen=True):
    """The tags of the images of an upgrade, and when its steps are due, in ns since the start of the main phase.

    Which node comes next is decided when a step begins.
    """

    old: str
    new: str
    starts: tuple[int, ...]


class Schedule(msgspec.Struct, frozen=True):
    """The faults of a run, ordered by their starts, and the length of the main phase, within which they end.

    A rolling upgrade is no fault: the options of the run say when it happens. A drill replaces all else.
    If a user can add faults during the run, ``topology_for_added`` has the nodes and keys that these may name.
    If a schedule ``is_written`` by a person, each fault hits just what it names; a drawn one may take other targets.
    """

    faults: tuple[PlannedFault, ...]
    limit_ns: float = math.inf
    upgrade: UpgradePlan | None = None
    drill: DrillPlan | None = None
    topology_for_added: Topology | None = None
    is_written: bool = False

    @staticmethod
    def of(faults: Iterable[PlannedFault], limit_ns: float) -> Schedule:
        """Order the faults by their starts, and number them in this order."""
        ordered = enumerate(sorted(faults, key=lambda fault: fault.start), start=1)
        return Schedule(tuple(msgspec.structs.replace(fault, id=number) for number, fault in ordered), limit_ns)

    def with_parameters(self, kind: str, **parameters: Any) -> Schedule:
        """The same schedule with other parameters in the plans of one kind."""
        replace = msgspec.structs.replace
        faults = (
            replace(fault, plan={**fault.plan, **parameters}) if fault.kind == kind else fault for fault in self.faults
        )
        return replace(self, faults=tuple(faults))

    def describe(self) -> str:
        """One line for each fault, for ``--dry-run``."""
        if self.drill:
            return self.drill.describe()
        lines = [(fault.start, describe_fault(fault, drawn=not self.is_written)) for fault in self.faults]
        if plan := self.upgrade:
            what = f"the next node, from {plan.old} to {plan.new}"
            lines += [(start, f"{exact_seconds(start):>10}  {'':<13}  {UPGRADE:<15}  {what}") for start in plan.starts]
        return "\n".join(line for _, line in sorted(lines, key=lambda entry: entry[0]))


def complete_schedule(faults: Iterable[PlannedFault], topology: Topology, limit_ns: float = math.inf) -> Schedule:
    """Make the schedule of a scenario: check its faults, and add the parameters that are missing.

    Raises:
        UsageError: a fault is impossible on this cluster, or within this time.
    """
    schedule = Schedule.of(in_order(faults), limit_ns)
    completed = {}
    targets: dict[str, Sequence[str]] = {}  # the usual ones of each named step
    names = {fault.name for fault in schedule.faults} - {""}
    for fault, earlier in begun_before(schedule.faults):
        wanted = (*itertools.islice(reversed(earlier), _HINTED_STEPS), *named_targets(fault))
        steps = {name: targets[name] for name in wanted if name in earlier and name in targets}
        known = msgspec.structs.replace(topology, steps=steps)
        try:
            require_clear_names(fault, names, known)
            plan = WrittenPlan(_complete(fault, known, limit_ns), fault.place)
            completed[fault.id] = msgspec.structs.replace(fault, plan=plan, order=complete_order(fault, known))
        except UsageError as error:
            raise fault.refusal(error) from None
        if fault.name and plan.get("nodes"):
            targets[fault.name] = plan["nodes"]
    return Schedule(tuple(completed[fault.id] for fault in schedule.faults), limit_ns)


def _complete(fault: PlannedFault, topology: Topology, limit_ns: float) -> FaultParams:
    if fault.kind not in FAULTS:
        raise unknown_name("kind of fault", fault.kind, FAULTS)
    if max(fault.start, fault.stop) > limit_ns:
        raise UsageError(
            f"it ends at {exact_seconds(fault.stop)}, but the time limit is {exact_seconds(int(limit_ns))}"
        )
    kind = FAULTS[fault.kind]
    if isinstance(kind, LastingFault) != (fault.duration > 0):
        raise UsageError("it needs a duration" if fault.duration <= 0 else _why_no_duration(kind, fault.duration))
    if reason := kind.why_impossible(topology):
        raise UsageError(reason)
    plan = kind.complete(without_usual_direction(fault.plan) if kind.takes_sides else fault.plan, topology)
    known = {*plan, *(option.name for option in kind.parameters), *(("on", "nodes", "key") if "on" in plan else ())}
    known |= {*SIDE_KEYS} if kind.takes_sides else set()
    for name in fault.plan:
        if name not in known:
            of_steps = {"kind", "at", *ORDER_KEYS, *(["for"] if fault.duration else [])}
            raise unknown_name("parameter", name, known | of_steps, likeness=0.6)  # target is no typo of repeat
    if reason := kind.why_idle(plan, topology):
        raise UsageError(f"it changes nothing: {reason}")
    return plan


def _why_no_duration(kind: Fault, duration_ns: int) -> str:
    """Return why an instant fault takes no ``for``, and name the parameter that has its length, if there is one."""
    if not any(parameter.name == "for_ms" for parameter in kind.parameters):
        return "it is over at once, so it has no duration"
    name = "hold_ms" if isinstance(kind, TriggeredHold) else "for_ms"
    return f"it takes its length from {name}: write `{name} = {duration_ns // MILLISECOND}` instead of `for`"


def describe_fault(fault: PlannedFault, *, drawn: bool = False) -> str:
    """Return the line of a fault in a plan. That of a ``drawn`` one names the substitute for a leader."""
    duration = f"for {exact_seconds(fault.duration)}" if fault.duration else ""
    details = [f"{name} {_text(value)}" for name, value in fault.plan.items() if name not in _OF_TARGETS]
    if fault.kind in FAULTS and (links := FAULTS[fault.kind].describe_links(fault.plan)):
        details.append(f"links {links}")
    if "direction" in fault.plan:  # the links name the targets
        details.insert(0, details.pop())
    elif "on" in fault.plan:
        details.insert(0, describe_targets(fault.plan, drawn=drawn))
    elif "key" in fault.plan:
        details.insert(0, f"key {fault.plan['key']}")
    details += order_words(fault)
    return f"{exact_seconds(fault.start):>10}  {duration:<13}  {fault.kind:<15}  {'; '.join(details)}".rstrip()


def _text(value: Any) -> str:
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)


def shortest_limit_ns(kinds: Sequence[str], topology: Topology) -> int:
    """Return the shortest time limit of a run that has room for one fault of each of these kinds.

    It assumes that the faults that need region leaders come first, one after the other.
    """
    possible = [kind for kind in kinds if FAULTS[kind].max_count(topology) != 0]
    return (len(possible) + 1) * PROOF_NS + sum(FAULTS[kind].calm_ms for kind in possible) * MILLISECOND


def draw_schedule(
    kinds: Sequence[str],
    topology: Topology,
    streams: Streams,
    *,
    interval_ns: int,
    limit_ns: int,
    calm_start: bool = False,
    elections: ElectionTimes | None = None,
    calm_end_ns: int = 0,
    opening: Sequence[str] = (),
) -> Schedule:
    """Draw the faults of a main phase.

    Faults come in rounds: each round contains every kind once, in a random order. Lasting faults of different kinds may
    overlap, those of one kind do not. Disruptive faults, after which regions may have to elect leaders, are spread over
    a round, and most of them are followed by time to recover. Some partitions return after they have healed. Most
    partitions that cut off a region's leader get a clock skew beside them, if both kinds are requested: leases must
    survive this combination, which would rarely occur by chance. Kinds with fixed times keep to these, even
    where two of their faults overlap.

    Args:
        kinds: the requested kinds (``nemesis.registry.Selection.kinds``).
        topology: the nodes and keys that the plans can refer to.
        streams: the run's randomness.
        interval_ns: the average time from one start to the next. It is shorter if not every kind would occur otherwise.
        limit_ns: the length of the main phase. All faults end within it.
        calm_start: begin with a fault of each kind that needs leaders, before others may take them away for the rest of
            a short run.
        elections: if given, each disruptive fault that aims at a leader lasts until another one is elected.
        calm_end_ns: for this time before the limit, no fault begins but those that accompany a partition.
        opening: the kinds with which the first round begins, as far as they are among ``kinds``.

    Raises:
        UsageError: the cluster lacks the nodes for one of the kinds.
    """
    for kind in kinds:
        if reason := FAULTS[kind].why_impossible(topology):
            raise UsageError(f"the fault {kind} is not possible here: {reason}")
    topology = topology.below_tidb()  # ``tidb_schedule`` adds the faults of TiDB
    fixed = {kind: fixed_times_of(FAULTS[kind], topology, limit_ns) for kind in kinds}
    drawn = [kind for kind in kinds if not fixed[kind]]
    builder = ScheduleBuilder(drawn, topology, streams, limit_ns, elections)
    for kind in FAULTS:  # this order numbers the faults that start at the same time
        if fixed.get(kind):
            builder.add_at_fixed_times(kind, fixed[kind][: FAULTS[kind].max_count(topology)])
    if not drawn:
        return Schedule.of(builder.faults, limit_ns)
    calm_ns = builder.calm_start_ns if calm_start else 0
    # The first round must end before the limit, and an exclusive fault at its end must have enough time.
    first_round_ns = max(limit_ns // 2, limit_ns - max(calm_end_ns, *(exclusive_ns(kind, topology) for kind in drawn)))
    interval_ns = max(MILLISECOND, min(interval_ns, (first_round_ns - calm_ns) // (len(drawn) + 1)))
    first = interval_ns // 2 + calm_ns  # before the first fault, the clients need time to show how fast they are
    if calm_start:
        builder.add_calm_start(interval_ns // 2)
    if opening:
        builder.put_first(opening)
    _fill_slots(builder, streams, range(first, limit_ns - calm_end_ns - MARGIN_NS, interval_ns))
    return Schedule.of(builder.faults, limit_ns)


def _fill_slots(builder: ScheduleBuilder, streams: Streams, slots: range) -> None:
    """Start one fault at a random time within each slot, until the time or the faults run out."""
    for number, slot_start in enumerate(slots):
        start = slot_start + streams("nemesis", "slot", number).below(slots.step)
        if start >= slots.stop or not builder.add_next(start):
            return


def fixed_times_of(fault: Fault, topology: Topology, limit_ns: int) -> Sequence[tuple[int, int]]:
    """Return the starts and durations of a kind that is not drawn at random, scaled to Raft's tick if it follows it."""
    if not fault.follows_tick:
        return fault.fixed_times(limit_ns)
    times = fault.fixed_times(limit_ns * SECOND // topology.scaled(SECOND))
    return [(topology.scaled(start), topology.scaled(duration)) for start, duration in times]


def short_run_calm_ns(limit_ns: int) -> int:
    """Return for how long no fault starts before the time limit, so that the last one can take effect and end."""
    return min(CALM_END_NS, limit_ns // 2)


def roomy_limit_ns(names: Iterable[str]) -> int:
    """Return a time limit in which a real cluster has a fault of each of these nemeses, and recovers from it."""
    return 2 * (sum(_need_ns(name, ELECTION_NS) for name in names) + CALM_END_NS)


def choose_left_out(
    names: Sequence[str],
    optional: Collection[str],
    stream: Stream,
    *,
    limit_ns: int,
    election_ns: int,
    preferred: Collection[str] = (),
) -> tuple[str, ...]:
    """Return the optional nemeses that a short run must leave out for lack of time.

    One fault of each disruptive nemesis that stays may take half of the run in all. The quick ones come first, and one
    of them stays in any case.

    Args:
        names: the nemeses of the run.
        optional: the nemeses that may be left out.
        stream: draws the order in which the optional nemeses get their time.
        limit_ns: the length of the main phase.
        election_ns: how long the clients need to recover after a leader has gone.
        preferred: the optional nemeses that get their time before all others.
    """
    needs = {name: _need_ns(name, election_ns) for name in names}
    candidates = stream.shuffle([name for name in NEMESES if name in optional and name in needs])
    kept = [name for name in names if name not in candidates]
    for name in sorted(candidates, key=lambda name: (name not in preferred, not needs[name], name in SLOW_NS)):
        taken = sum(needs[other] for other in kept)
        kinds = sum(len(NEMESES[other].kinds) for other in (*kept, name))
        has_slots = kinds * KIND_NS <= limit_ns - short_run_calm_ns(limit_ns)
        has_time = not needs[name] or 2 * (taken + needs[name]) <= limit_ns
        if (has_slots and has_time) or (needs[name] and not taken):
            kept.append(name)
    return tuple(name for name in names if name not in kept)


def _need_ns(name: str, election_ns: int) -> int:
    """Return how long one fault of a nemesis may keep the cluster from serving; 0 if it is not disruptive."""
    is_disruptive = any(fault.recovery_ms for fault in NEMESES[name].faults)
    return SLOW_NS.get(name, OUTAGE_NS) + election_ns if is_disruptive else 0


def thinned(schedule: Schedule, stream: Stream) -> Schedule:
    """Return the schedule with only ``percent_beside_all`` of the faults of each kind, so that clients succeed.

    Its first fifth has neither Raft faults nor churn, because ``aimed`` needs regions at rest and many operations.
    """
    late_kinds = (*NEMESES[RAFT].kinds, *NEMESES[CHURN].kinds)
    calm_until = schedule.limit_ns / 5
    faults = (fault for fault in schedule.faults if fault.kind not in late_kinds or fault.start >= calm_until)
    kept = (fault for fault in faults if stream.chance(FAULTS[fault.kind].percent_beside_all, 100))
    return Schedule.of(kept, schedule.limit_ns)


def tightened(schedule: Schedule, opening: Collection[str] = ()) -> Schedule:
    """Return the schedule adapted to a short run, so that each kind takes effect and the run ends on time.

    The first request of each kind to PD or to a client moves into the first half: it needs a cluster that serves, so it
    may take many attempts. It stays behind the ``opening``. A slow fault is not repeated if it may outlast the run.
    """
    firsts = (next((fault.start for fault in schedule.faults if fault.kind == kind), 0) for kind in opening)
    opened_ns = max(firsts, default=0)
    seen: set[str] = set()
    faults = []
    for fault in schedule.faults:
        is_first = fault.kind not in seen
        seen.add(fault.kind)
        if is_first and not fault.duration and not FAULTS[fault.kind].recovery_ms:
            faults.append(msgspec.structs.replace(fault, start=(fault.start + min(fault.start, opened_ns)) // 2))
        elif is_first or fault.start + SLOW_NS.get(names_of([fault.kind])[0], 0) <= schedule.limit_ns:
            faults.append(fault)
    return Schedule.of(faults, schedule.limit_ns)
