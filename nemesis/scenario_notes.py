"""Finds the values of a scenario's faults that a run limits, replaces or ignores, and words a note for each."""

from collections.abc import Callable, Iterable, Iterator

from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.admin_faults import Split
from quorumquake.nemesis.clock_faults import PD_AHEAD_MS
from quorumquake.nemesis.failpoint_faults import POSTPONING, SLEEP_MS
from quorumquake.nemesis.outage_schedule import calm_ns
from quorumquake.nemesis.raft_strikes import TriggeredHold
from quorumquake.nemesis.raft_triggers import Triggered
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import Schedule, fixed_times_of
from quorumquake.nemesis.schedule_builder import SHORTEST_NS
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.steps import longest_ns
from quorumquake.nemesis.targets import AT_LEADER, AT_REGION, FaultParams, usual_nodes


def scenario_notes(
    written: Iterable[PlannedFault],
    schedule: Schedule,
    topology: Topology,
    *,
    is_written: Callable[[PlannedFault], bool] = lambda _: True,
    may_wait: bool = False,
    in_turn: bool = False,
) -> list[str]:
    """Return a sentence for each value that the run does not use as it is written.

    Args:
        written: the faults as the scenario has them.
        schedule: what ``complete_schedule`` has made of them.
        topology: the nodes and keys of the run.
        is_written: whether a person chose the times of a fault. Drawn ones meet the limits too, and get no note.
        may_wait: whether a disruptive fault waits for the clients to recover.
        in_turn: whether lasting faults never overlap, as on the user's own nodes.
    """
    notes = []
    for given, fault in zip(Schedule.of(written, schedule.limit_ns).faults, schedule.faults, strict=True):
        found = [*_on_targets(given.plan, fault, topology, is_written=schedule.is_written)]
        found += _on_parameters(given.plan, fault, topology)
        if is_written(fault) and fault.kind in OUTAGE_KINDS:
            found += _on_outage(fault, schedule, topology)
        elif is_written(fault):
            found += [*_on_times(given.plan, fault, schedule.limit_ns), *_on_idle(fault.plan, topology)]
            found += _on_waits(fault, schedule)
            found += _on_earlier_faults(fault, schedule, in_turn=in_turn)
            if may_wait and FAULTS[fault.kind].recovery_ms:
                found.append("it may wait for the clients to recover; `waits = false` keeps the times")
        notes += [f"{fault.title}: {note}" for note in found]
    return notes


def has_random_start(fault: PlannedFault) -> bool:
    """Whether the fault starts between two milliseconds. No person writes such a time."""
    return fault.start % MILLISECOND != 0


def has_drawn_time(fault: PlannedFault, topology: Topology, limit_ns: float) -> bool:
    """Whether the fault starts when a drawn one does: at a random nanosecond, or at a fixed time of its kind."""
    if has_random_start(fault):
        return True
    times = fixed_times_of(FAULTS[fault.kind], topology, int(limit_ns))
    return any(fault.start in (start, start // 2) for start, _ in times)  # a short run moves the first one forward


def _on_waits(fault: PlannedFault, schedule: Schedule) -> Iterator[str]:
    is_first = fault.wait and fault is next(other for other in schedule.faults if other.wait)
    if is_first and (longest := longest_ns(schedule.faults, real=False)) > schedule.limit_ns:
        yield f"if the waits reach their limits, the steps need {longest / SECOND:g} s, more than the time limit"


def _on_earlier_faults(fault: PlannedFault, schedule: Schedule, *, in_turn: bool) -> Iterator[str]:
    earlier = schedule.faults[: fault.id - 1] if in_turn and fault.duration else ()
    if other := next((each for each in reversed(earlier) if each.stop > fault.start), None):
        yield f"it waits for the end of fault {other.id}, because faults on your own nodes never overlap"


def _on_targets(given: FaultParams, fault: PlannedFault, topology: Topology, *, is_written: bool) -> Iterator[str]:
    plan = fault.plan
    if "on" not in plan:
        return
    on, nodes = plan["on"], plan["nodes"]
    hit = f"the fault takes {listed(nodes)}"
    if "key" in given and "key" not in plan:
        yield f"key is ignored, because on is neither {' nor '.join(AT_REGION)}"
    if "nodes" in given and given["nodes"] != nodes and [given["nodes"]] != nodes:
        if on in ("one", "some"):
            yield f"nodes is ignored, because on names the targets; {hit}"
        else:
            yield f"nodes must be a list of nodes that the cluster has; {hit}"
    if on == plan.get("shape") and "nodes" in given and given.get("on", on) not in (on, nodes):
        yield f"on is ignored, because nodes names the targets; {hit}"
    role = {"pds": topology.pds, "stores": topology.stores}.get(on) or topology.roles.get(on)
    if role and not set(nodes) <= set(role):
        yield f"on is ignored, because nodes has servers of another role; {hit}"
    if is_written and on in AT_LEADER and nodes != usual_nodes(topology, on) and "nodes" in given:
        yield f"nodes is ignored, because a written fault hits only {on}"


def _on_parameters(given: FaultParams, fault: PlannedFault, topology: Topology) -> Iterator[str]:
    plan = fault.plan
    kind = FAULTS[fault.kind]
    for name in (each.name for each in kind.parameters if each.each_node):
        if len(set(zip(plan["nodes"], plan[name], strict=True))) > len(set(plan["nodes"])):
            yield f"a node is named twice, and gets only its last value of {name}"
    offsets = zip(plan.get("nodes", ()), plan.get("offsets_ms", ()), strict=False)
    if any(ms > PD_AHEAD_MS and (node in topology.pds or plan["on"] == "pd-leader") for node, ms in offsets):
        yield f"offsets_ms is limited to {PD_AHEAD_MS} on PD, because its timestamps follow the clock and never go back"
    if isinstance(kind, Triggered) and "for_ms" not in given and kind.needs_length:
        yield f"for_ms is missing, so the fault lasts {plan['for_ms']} ms"
    if isinstance(kind, TriggeredHold) and plan["for_ms"]:
        yield "for_ms holds no message; hold_ms says how long they are held"
    if plan.get("reorder_ppm") and not plan["delay_ms"]:
        yield "reorder_ppm is ignored without delay_ms"
    if plan.get("sleep_ms", SLEEP_MS[1]) != SLEEP_MS[1] and set(plan["points"]) <= set(POSTPONING):
        yield "sleep_ms is ignored, because these points only postpone work"
    if isinstance(kind, Split) and "key" in given and plan["key"] in topology.boundaries:
        yield f"a region begins at key {plan['key']} already, so the fault splits at the next possible key"


def _on_times(given: FaultParams, fault: PlannedFault, limit_ns: float) -> Iterator[str]:
    plan = fault.plan
    if not fault.duration:
        lengths = [name for name in ("stall_ms", "hold_ms", "deaf_ms", "for_ms") if given.get(name)]
        if fault.start + sum(plan[name] for name in lengths) * MILLISECOND > limit_ns:
            yield f"the time limit cuts {listed(lengths)} short"
        return
    if fault.duration < SHORTEST_NS and fault.start + SHORTEST_NS <= limit_ns:
        yield f"for is raised to {SHORTEST_NS / SECOND:g} s, the shortest time of a fault"
    if plan.get("period_ms", 0) * MILLISECOND >= max(fault.duration, SHORTEST_NS):
        yield "period_ms is not shorter than for, so the clocks jump only once"
    for name in ("reserve_ms", "after_start_ms"):
        if plan.get(name, 0) * MILLISECOND >= fault.duration:
            yield f"the fault lasts longer than for, which must include {name} = {plan[name]}"


def _on_outage(outage: PlannedFault, schedule: Schedule, topology: Topology) -> Iterator[str]:
    calm = calm_ns(topology.timers)
    if outage.start < calm:
        yield f"it begins later, after a calm of {calm / SECOND:g} s"
    if outage.duration <= topology.timers.bound_ms * MILLISECOND:
        yield f"it can prove no stall, because for is within the bound of {topology.timers.bound_ms / 1000:g} s"
    begins = max(outage.start - calm, 0)
    ends = begins + calm + outage.duration
    alone = f"it runs alone after a calm of {calm / SECOND:g} s, so it does not overlap with fault"
    for other in schedule.faults:
        is_waiting = other.id > outage.id if other.kind in OUTAGE_KINDS else other.start >= begins
        due = other.start - calm if other.kind in OUTAGE_KINDS else other.start
        if is_waiting and due < ends:
            yield f"{alone} {other.id}, which moves to {(ends + other.start - due) / SECOND:g} s or later"
        elif other.kind not in OUTAGE_KINDS and other.start < begins < other.stop:
            yield f"{alone} {other.id}, which ends early, at about {begins / SECOND:g} s"


def _on_idle(plan: FaultParams, topology: Topology) -> Iterator[str]:
    if plan.get("lagging") and plan.get("stall_ms") and plan["when"] != "snapshot":
        yield "lagging is ignored beside stall_ms"
    if plan.get("change") == "snapshot" and not topology.has_spare_store:
        yield "change = snapshot needs a store without a replica, so the fault transfers the leader instead"
