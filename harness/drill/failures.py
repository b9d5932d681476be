"""The fault behind each failure of a drill, and the plan: which failures a cluster can have, and for how long."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, require_names
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.records.drill.disasters import DISASTER, DISASTERS
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.nemesis.blast_radius import OF_NODES, why_not_on
from quorumquake.nemesis.drill import DrillPlan, PlannedFailure
from quorumquake.nemesis.registry import ALL, why_no_fault
from quorumquake.nemesis.situation import Topology

WARM_UP_NS: Final = 10 * SECOND
SMALLEST_GROUP: Final = 3  # in which one server is a minority
_BASELINE_S: Final = (10, 30)  # the shortest, for a short --failure-time, and the usual one
# These only serve to estimate the length of a drill.
_RECOVERY_S: Final = 20
_SLOW_SCORE_S: Final = 75  # for the score of an evicted store to fall
_RESTART_S: Final = {"simulated": 4, "real": 25}  # for each server
_DISASTER_S: Final = 150


class Failure(NamedTuple):
    """How a drill causes a failure.

    Attributes:
        kinds: the faults that can cause it; the first one that the cluster has counts.
        target: ``store`` is the store that leads the most regions with accounts, ``zone`` the largest zone that leads
            any, and ``pd`` PD's leader.
        seconds: how long it lasts with the default timers of TiKV and PD; 0 if it ends by itself.
        parameters: the parameters of the fault.
        needs_majority: whether the target stops serving, so that others must take over.
        raises_score: whether PD notices it by the store's slow score.
    """

    kinds: tuple[str, ...]
    target: Literal["store", "pd", "zone", "all"]
    seconds: int = 0
    parameters: Mapping[str, Any] = {}
    needs_majority: bool = True
    raises_score: bool = False


# A server may exit under a long fault of its disk. Only the outage faults expect that; kept clusters lack them.
_HANGS: Final = ("outage-disk-stall", "disk-stall")
# An election takes up to 20 s, and a request to a silent store 20 s more. PD evicts a store after about 30 s.
TABLE: Final = {
    "store-dies": Failure(("kill",), "store", 45),
    "store-freezes": Failure(("pause",), "store", 60),
    "store-cut-off": Failure(("partition",), "store", 60, {"shape": "alone"}),
    "slow-network": Failure(("delay",), "store", 45, {"delay_ms": 100}, needs_majority=False),
    "slow-syncs": Failure(("disk-latency",), "store", 45, {"delay_ms": 10}, needs_majority=False, raises_score=True),
    "starved-cpu": Failure(("cpu-starve",), "store", 45, {"percent": 5}, needs_majority=False, raises_score=True),
    "disk-full": Failure(("outage-disk-full", "disk-full"), "store", 45, {"reserve_ms": 0}),
    "disk-hangs": Failure(_HANGS, "store", 60, raises_score=True),
    "pd-dies": Failure(("kill",), "pd", 30),
    "pd-cut-off": Failure(("partition",), "pd", 30, {"shape": "alone"}),
    "pd-disk-hangs": Failure(_HANGS, "pd", 45),
    "rolling-restart": Failure(("rolling-restart",), "all", needs_majority=False),
    "zone-lost": Failure(("zone-loss",), "zone", 60, {"how": "dead"}),
    UPGRADE: Failure((UPGRADE,), "all", needs_majority=False),
}


def chosen_failures(names: Sequence[str], *, has_upgrade: bool) -> list[str]:
    """Return the failures that ``--drill`` asks for, in the order of the rows. Raises UsageError."""
    require_names("failure", names, [ALL, *FAILURES])
    wanted = {*names, *(TABLE.keys() - {UPGRADE} if ALL in names else ()), *([UPGRADE] if has_upgrade else ())}
    return [name for name in FAILURES if name in wanted]


def needs_disks(name: str) -> bool:
    """Return whether the cluster must provide the disks of its nodes for a failure."""
    return name in TABLE and bool(kind_row(TABLE[name].kinds[0]).disk)


def duration_ns(failure: Failure, timers: Timers, given_s: float | None) -> int:
    """Return how long a failure lasts.

    Slow timers prolong it. Quick ones do not shorten it, so that shares of failed payments stay comparable.
    """
    if not failure.seconds:
        return 0
    if given_s:
        return round(given_s * SECOND)
    usual = Timers()
    longer_ms = timers.election_ms - usual.election_ms if failure.target != "pd" else 0
    if failure.target != "store":
        longer_ms = max(longer_ms, timers.pd_election_ms - usual.pd_election_ms)
    return failure.seconds * SECOND + 2 * max(longer_ms, 0) * MILLISECOND


def plan_drill(names: Sequence[str], cluster: Cluster, topology: Topology, given_s: float | None) -> DrillPlan:
    """Plan these failures; ``given_s`` is ``--failure-time``.

    Raises:
        UsageError: the options rule out all of them.
        EnvironmentFailure: the cluster can have none of them.
    """
    shortest_s, usual_s = _BASELINE_S
    baseline_ns = round(min(max(given_s or usual_s, shortest_s), usual_s) * SECOND)
    facilities = facilities_of(cluster)
    timers = (facilities.failover_timers or facilities.timers)()
    capabilities = cluster.capabilities()
    rows = []
    at = WARM_UP_NS + baseline_ns
    for name in names:
        if name in DISASTERS:
            rows.append(PlannedFailure(name, DISASTER, at, 0))
            at += _DISASTER_S * SECOND
            continue
        failure = TABLE[name]
        lacks = {kind: "" if kind == UPGRADE else why_no_fault(kind, capabilities) for kind in failure.kinds}
        kind = next((kind for kind, lack in lacks.items() if not lack), failure.kinds[-1])
        why_not = _why_ruled_out(failure, kind, cluster, topology) or lacks[kind]
        duration = 0 if why_not else duration_ns(failure, timers, given_s)
        rows.append(PlannedFailure(name, kind, at, duration, why_not))
        at += 0 if why_not else duration + _further_s(name, cluster) * SECOND
    if all(row.why_not for row in rows):
        is_of_options = all(_why_ruled_out(TABLE[row.name], row.kind, cluster, topology) for row in rows)
        reasons = "; ".join(f"{row.name}: {row.why_not}" for row in rows)
        raise (UsageError if is_of_options else EnvironmentFailure)(f"the drill can have no failure here ({reasons})")
    return DrillPlan(tuple(rows), baseline_ns, at)


def _further_s(name: str, cluster: Cluster) -> int:
    """Estimate the seconds that a row takes besides the duration of its fault."""
    if TABLE[name].target == "all":
        return _RECOVERY_S + len(cluster.nodes) * _RESTART_S["simulated" if cluster.deterministic else "real"]
    return _RECOVERY_S + (_SLOW_SCORE_S if name == "disk-hangs" else 0)


def _why_ruled_out(failure: Failure, kind: str, cluster: Cluster, topology: Topology) -> str:
    """Return why the options or the hosts file rule a failure out; empty if they do not."""
    facilities = facilities_of(cluster)
    if kind == UPGRADE:
        return "" if facilities.upgrades else "it needs --cluster docker and --upgrade-to"
    if facilities.hosts is not None:
        if kind not in OF_NODES:
            return "on a cluster that it did not create, quorumquake only kills, freezes or cuts off a single server"
        candidates = topology.pds if failure.target == "pd" else topology.stores
        reasons = [why_not_on(kind, node, facilities.hosts.hosts_file) for node in candidates]
        lack = f"the hosts file has no {'member of PD' if failure.target == 'pd' else 'store'}"
        return next(iter(reasons), lack) if all(reasons) else ""
    if failure.target == "zone" and not topology.zones:
        return "the cluster has no zones; add --zones, or a --topology whose stores differ in a location label"
    members, replicas = len(topology.pds), min(topology.replicas, len(topology.stores))
    if failure.needs_majority and failure.target == "pd" and members < SMALLEST_GROUP:
        return f"PD has {count(members, 'member')}, and needs {SMALLEST_GROUP} to keep a majority"
    return why_no_majority(failure, replicas)


def why_no_majority(failure: Failure, replicas: int) -> str:
    """Return a reason if no store could take over from the target of a failure; otherwise empty."""
    if failure.needs_majority and failure.target != "pd" and replicas < SMALLEST_GROUP:
        return f"a region has {count(replicas, 'replica')}, and needs {SMALLEST_GROUP} to keep a majority"
    return ""
