"""Limits the blast radius to what a hosts file allows: one lasting fault at a time, and only on a minority.

The schedule is drawn as for any cluster, and then narrowed. Leaders move, so each is checked again when it begins.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import CLIENTS, Link
from quorumquake.cluster.facilities import UserHosts
from quorumquake.cluster.hosts.inventory.file import HostsFile
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, require_names
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.links import link_words
from quorumquake.nemesis.fault import Injection
from quorumquake.nemesis.membership_faults import RollingRestart
from quorumquake.nemesis.network_faults import SINGLE_NODE, Degrade, Partition
from quorumquake.nemesis.own_faults import OWN
from quorumquake.nemesis.process_faults import Kill, Pause, Stop
from quorumquake.nemesis.registry import is_own
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.schedule_builder import SHORTEST_NS
from quorumquake.nemesis.sides import has_sides, usual_links
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.nemesis.targets import CHOSEN, entries_of, role_of

OF_ADDRESSES: Final = (Partition.kind, Degrade.kind)  # they hit all nodes that share an address
OF_NODES: Final = (Kill.kind, Stop.kind, Pause.kind, *OF_ADDRESSES)
LEAST_LOSS_PPM: Final = 20_000  # so that a packet is lost soon, which verifies the fault
STEPS_NS: Final = 3 * SECOND  # to begin and to end a job


def narrow(schedule: Schedule, file: HostsFile, rest_ns: int) -> Schedule:
    """Return a drawn schedule with its lasting faults one after another, and with targets that the file allows.

    Each kind has its turn before any comes again, with a pause of up to ``rest_ns`` before it. A user-defined fault
    without a ``stop`` command comes once, and last.

    Raises:
        UsageError: the file allows one of the kinds on no node, or the run is too short for all of them.
    """
    _require_kinds(schedule, file)
    limit = round(schedule.limit_ns)
    lasting = [_aim(fault, file) for fault in schedule.faults if fault.duration]
    first = list({fault.kind: fault for fault in reversed(lasting)}.values())[::-1]
    final = [each for each in first if is_own(each.kind) and not file.faults[each.kind.removeprefix(OWN)].stop]
    first = [fault for fault in first if fault not in final]
    again = [fault for fault in lasting if fault not in first and fault.kind not in {each.kind for each in final}]
    share = limit // (len(first) + len(final) + 1)  # of each kind in the first round, with the rest before it
    if lasting and share < SHORTEST_NS + STEPS_NS:
        least_s = (len(first) + len(final) + 1) * (SHORTEST_NS + STEPS_NS) // SECOND
        raise UsageError(f"on this cluster, faults come one after another: these need --time-limit {least_s}s or more")
    rest_ns = min(rest_ns, (share - SHORTEST_NS) // 2)
    end = limit - len(final) * share - (share // 2 if first else 0)
    faults = [fault for fault in schedule.faults if not fault.duration]
    free_at = 0
    for fault in (*first, *again):
        duration = min(fault.duration, share - rest_ns) if fault in first else fault.duration
        start = free_at + rest_ns
        if fault in first or start + duration <= end:
            faults.append(replace(fault, start=start, duration=duration))
            free_at = start + duration + (0 if fault in first else STEPS_NS)
    for number, fault in enumerate(final):
        faults.append(replace(fault, start=max(free_at, end) + number * share, duration=SHORTEST_NS))
    return Schedule.of(faults, schedule.limit_ns)


def require_allowed(schedule: Schedule, file: HostsFile) -> None:
    """Check that the hosts file allows each fault of a scenario. Overlapping faults pass: they will run in turn.

    Raises:
        UsageError: the file does not allow one of its faults.
    """
    _require_kinds(schedule, file)
    for fault in schedule.faults:
        if reason := _why_not(fault, file):
            raise fault.refusal(reason)


def _require_kinds(schedule: Schedule, file: HostsFile) -> None:
    kinds = [fault.kind for fault in schedule.faults]
    require_names("own fault", [kind.removeprefix(OWN) for kind in kinds if is_own(kind)], file.faults)
    if RollingRestart.kind in kinds:
        raise UsageError("on this cluster there is no rolling restart: use --nemesis stop")


def _hit(kind: str, targets: Sequence[str], file: HostsFile) -> list[str]:
    return file.with_neighbours(targets) if kind in OF_ADDRESSES else list(targets)


def why_not_on(kind: str, node: str, file: HostsFile) -> str:
    """Return why the hosts file forbids a fault of one of ``OF_NODES`` on this node; empty if it allows it."""
    return file.why_not(_hit(kind, [node], file))


def _why_not(fault: PlannedFault, file: HostsFile) -> str:
    """Return why the hosts file forbids a fault on its targets, or on any node that may lead by then; else empty."""
    if fault.kind not in OF_NODES:
        return ""
    if has_sides(fault.plan) and (reason := _why_not_links(usual_links(fault.plan, list(file.nodes)).links, file)):
        return reason
    on = fault.plan["on"]
    roles = {role_of(entry) for entry in entries_of(on)}
    reasons = [why_not_on(fault.kind, name, file) for name, node in file.nodes.items() if node.role in roles]
    if on in CHOSEN:  # it chooses among the allowed nodes
        return reasons[0] if all(reasons) else ""
    return next(filter(None, (file.why_not(_hit(fault.kind, fault.plan["nodes"], file)), *reasons)), "")


def _why_not_links(links: Sequence[Link], file: HostsFile) -> str:
    """Return why a fault cannot hit just these links; empty if it can. Packet filters see only addresses."""
    for link in links:
        if CLIENTS not in link:
            sources, targets = (file.with_neighbours([end]) for end in link)
            if link[0] in targets:
                return f"{link[0]} and {link[1]} share an address, so the link between them cannot have a fault"
            if more := [(a, b) for a in sources for b in targets if (a, b) not in links]:
                return (
                    f"it would also hit {link_words(more)}, because these nodes share addresses: add them to its sides"
                )
    return ""


def forbidden_nodes(kind: str, hosts: UserHosts | None) -> list[str]:
    """Return the nodes on which the hosts file, if there is one, does not allow a fault of this kind."""
    file = hosts.hosts_file if hosts and kind in OF_NODES else None
    return [name for name in file.nodes if why_not_on(kind, name, file)] if file else []


def _aim(fault: PlannedFault, file: HostsFile) -> PlannedFault:
    """Return the fault, aimed at a single node if the file does not allow its targets."""
    if fault.kind == Degrade.kind:
        fault = replace(fault, plan={**fault.plan, "loss_ppm": max(fault.plan["loss_ppm"], LEAST_LOSS_PPM)})
    if not _why_not(fault, file):
        return fault
    reasons = {name: why_not_on(fault.kind, name, file) for name in file.nodes}
    allowed = [name for name, reason in reasons.items() if not reason]
    if not allowed:
        raise UsageError(f"{fault.kind} is possible on no node: {next(iter(reasons.values()))}")
    drawn = [name for name in fault.plan["nodes"] if name in allowed] or allowed
    plan = {name: value for name, value in fault.plan.items() if name != "key"}
    if fault.kind == Partition.kind and plan["shape"] not in SINGLE_NODE.keys() - {"from-stores"}:
        plan["shape"] = "alone"
    return replace(fault, plan={**plan, "on": "one", "nodes": [drawn[fault.id % len(drawn)]]})


async def admit(kind: str, injection: Injection, hosts: UserHosts) -> None:
    """Check that a lasting fault may begin on the user's hosts, and set ``injection.targets`` to all nodes it hits.

    Raises:
        NotApplicable: the file does not allow these targets, or the cluster is degraded.
    """
    file = hosts.hosts_file
    if is_own(kind):
        own = file.faults[kind.removeprefix(OWN)]
        injection.targets = list(own.stops or filter(None, [own.on]))
    elif kind in OF_NODES:
        injection.targets = _hit(kind, injection.targets, file)
        if reason := _why_not_links(injection.links, file) or file.why_not(injection.targets):
            raise NotApplicable(reason)
    else:
        return
    try:
        await hosts.require_calm(injection.targets)
    except EnvironmentFailure as failure:
        raise NotApplicable(str(failure)) from None
