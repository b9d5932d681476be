"""The plan of a drill: which of its rows a cluster can have, what they need of it, and how long they last."""

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import UserHosts, facilities_of
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, require_names
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.drill.own_rows import OWN_ROWS, own_row
from quorumquake.harness.feature import ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import OUTAGE, OUTAGE_KINDS, kind_row, nemesis_row
from quorumquake.harness.records.drill.disasters import DISASTER, DISASTERS
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.harness.records.drill.written import WrittenRow
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.nemesis.blast_radius import OF_NODES, require_allowed, why_not_on
from quorumquake.nemesis.drill import DrillPlan, PlannedFailure
from quorumquake.nemesis.membership_faults import RollingRestart
from quorumquake.nemesis.network_faults import ZoneLoss
from quorumquake.nemesis.registry import ALL, FAULTS, is_own, names_of, why_no_fault
from quorumquake.nemesis.scenario_notes import scenario_notes
from quorumquake.nemesis.schedule import Schedule, complete_schedule, describe_fault
from quorumquake.nemesis.sides import has_sides
from quorumquake.nemesis.situation import PD, TIDB, TIKV, Topology
from quorumquake.nemesis.steps import in_order, longest_ns
from quorumquake.nemesis.targets import role_of
lazy from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
lazy from quorumquake.cluster.tikv.setup.store import RunNeeds

WARM_UP_NS: Final = 10 * SECOND
SMALLEST_GROUP: Final = 3  # in which one server is a minority
STOP_WRITES: Final = ("disk-stall", "disk-full")
_SILENCING: Final = ("kill", "stop", "pause", "partition", ZoneLoss.kind, *STOP_WRITES)
_ONLY_BY_NAME: Final = ("graceful-restart",)  # older drills lack it, so a comparison with one would be unknown
# A drill skips the setup of these kinds' nemeses: only other kinds need it, and it would change the servers.
WITHOUT_SETUP: Final = (RollingRestart.kind, "clock-skew", *OUTAGE_KINDS)
_BASELINE_S: Final = (10, 30)  # the shortest, for a short --failure-time, and the usual one
# These only serve to estimate the length of a drill.
_RECOVERY_S: Final = 20
_SLOW_SCORE_S: Final = 75  # for the score of an evicted store to fall
_RESTART_S: Final = frozendict({"simulated": 4, "real": 25})  # for each server
_DISASTER_S: Final = 150


def chosen_rows(options: RunOptions) -> list[WrittenRow]:
    """Return the rows that ``--drill`` asks for, in order. An upgrade and a disaster have no steps.

    Raises:
        UsageError: a name is wrong.
    """
    names, of_files = RowOptions.read(options).drill or (), {row.name: row for row in RowOptions.read(options).rows}
    require_names("failure", names, [ALL, *FAILURES, *of_files])
    wanted = {
        *names,
        *(default_rows(with_tidb=bool(options.docker and options.docker.tidb)) if ALL in names else ()),
    } - {*of_files, UPGRADE}
    own = [own_row(name) if name in OWN_ROWS else _without_steps(name) for name in FAILURES if name in wanted]
    has_upgrade = UPGRADE in names or len(options.releases) > 1
    return [*own, *RowOptions.read(options).rows, *([_without_steps(UPGRADE)] if has_upgrade else [])]


def default_rows(*, with_tidb: bool = False) -> list[str]:
    """Return the names of the rows that ``all`` stands for."""
    return [name for name in OWN_ROWS if name not in _ONLY_BY_NAME and (with_tidb or not name.startswith(TIDB))]


def _without_steps(name: str) -> WrittenRow:
    return WrittenRow(name, FAILURES[name], ())


def plain_kind(kind: str) -> str:
    """Return the kind without the prefix of an outage: ``disk-full`` for ``outage-disk-full``."""
    return kind.removeprefix(f"{OUTAGE}-")


def needs_of_rows(rows: Sequence[WrittenRow]) -> ServerNeeds:
    """Return what the cluster must get for these rows. Disks are optional: a row says if it lacks them."""
    faults = [fault for row in rows for fault in row.faults]
    nemeses = names_of(fault.kind for fault in faults if fault.kind not in WITHOUT_SETUP)
    return ServerNeeds(
        setups=(Setup.DISKS,) if any(kind_row(fault.kind).disk for fault in faults) else (),
        nemeses=tuple(name for name in nemeses if nemesis_row(name).setup),
    )


def scaled(row: PlannedFailure, topology: Topology, timers: Timers, given_s: float | None) -> list[PlannedFault]:
    """Return the steps of a row with the lengths that they have on this cluster. ``given_s`` is ``--failure-time``.

    Slow timers prolong a fault. Quick ones do not shorten it, so that shares of failed payments stay comparable.
    """
    usual = Timers()

    def length_ns(fault: PlannedFault) -> int:
        if given_s:
            return round(given_s * SECOND)
        nodes = set(fault.plan.get("nodes", topology.servers))
        of_stores = timers.election_ms - usual.election_ms if nodes & {*topology.stores} else 0
        of_pd = timers.pd_election_ms - usual.pd_election_ms if nodes & {*topology.pds} else 0
        return fault.duration + 2 * max(of_stores, of_pd, 0) * MILLISECOND

    return [
        replace(fault, duration=length_ns(fault)) if row.scaled and fault.duration else fault for fault in row.faults
    ]


def plan_drill(options: RunOptions, cluster: Cluster, topology: Topology) -> DrillPlan:
    """Plan the rows of a drill.

    Raises:
        UsageError: a step is wrong, or the options rule out all rows.
        EnvironmentFailure: the cluster can have none of them.
    """
    shortest_s, usual_s = _BASELINE_S
    baseline_ns = round(min(max(RowOptions.read(options).failure_time_s or usual_s, shortest_s), usual_s) * SECOND)
    facilities = facilities_of(cluster)
    timers = (facilities.failover_timers or facilities.timers)()
    written = chosen_rows(options)
    rows = []
    notes: list[str] = []
    at = WARM_UP_NS + baseline_ns
    for scenario in written:
        row = _planned(scenario, at, cluster, topology)
        steps = scaled(row, topology, timers, RowOptions.read(options).failure_time_s)
        lines: tuple[str, ...] = ()
        if steps and scenario in RowOptions.read(options).rows:
            lines = tuple(map(describe_fault, in_order(steps)))
            notes += _notes_on(scenario, row, options, topology)
        rows.append(replace(row, duration=max((step.duration for step in steps), default=0), lines=lines))
        at += 0 if row.why_not else _expected_ns(row, steps, cluster, topology)
    if all(row.why_not for row in rows):
        is_of_options = all(_why_ruled_out(scenario, cluster, topology) for scenario in written)
        reasons = "; ".join(f"{row.name}: {row.why_not}" for row in rows)
        raise (UsageError if is_of_options else EnvironmentFailure)(f"the drill can have no failure here ({reasons})")
    return DrillPlan(tuple(rows), baseline_ns, at, options.preload, tuple(notes))


def _planned(scenario: WrittenRow, at: int, cluster: Cluster, topology: Topology) -> PlannedFailure:
    """Return a row with its completed steps, or with the reason why the cluster cannot have it."""
    capabilities = cluster.capabilities()

    def available(fault: PlannedFault) -> PlannedFault:  # kept clusters lack the kinds of outages
        is_lacking = why_no_fault(fault.kind, capabilities) and plain_kind(fault.kind) in STOP_WRITES
        return replace(fault, kind=plain_kind(fault.kind)) if is_lacking else fault

    faults = [available(fault) for fault in scenario.faults]
    lacks = (why_no_fault(fault.kind, capabilities) for fault in faults)
    why_not = _why_ruled_out(scenario, cluster, topology) or next(filter(None, lacks), "")
    schedule = Schedule(()) if why_not else complete_schedule(faults, topology)
    if hosts := facilities_of(cluster).hosts:  # the node that has a role is checked when the row begins
        named = tuple(fault for fault in schedule.faults if not _role_hit(fault))
        require_allowed(Schedule(named), hosts.hosts_file)
    kind = faults[0].kind if faults else DISASTER if scenario.name in DISASTERS else UPGRADE
    return PlannedFailure(
        scenario.name, kind, at, 0, why_not, scenario.title, schedule.faults, scenario.scaled, scenario.digest
    )


def _notes_on(scenario: WrittenRow, row: PlannedFailure, options: RunOptions, topology: Topology) -> Iterator[str]:
    """Yield a sentence for each value of a user's file that the drill does not use as it is written."""
    yield from scenario_notes(
        scenario.faults,
        Schedule(row.faults),
        topology,
        is_written=lambda fault: fault.kind not in OUTAGE_KINDS,  # in a row, they have no calm
        in_turn=options.is_guest,
    )
    if RowOptions.read(options).failure_time_s and any(fault.duration for fault in row.faults) and not row.scaled:
        yield f"--failure-time does not change {row.name}, whose file lacks `scaled = true`"


def _expected_ns(row: PlannedFailure, steps: Sequence[PlannedFault], cluster: Cluster, topology: Topology) -> int:
    if row.kind == DISASTER:
        return _DISASTER_S * SECOND
    restarts = (row.kind == UPGRADE) + sum(step.kind == RollingRestart.kind for step in steps)
    restarts_s = restarts * len(cluster.nodes) * _RESTART_S["simulated" if cluster.deterministic else "real"]
    evicts = any(plain_kind(step.kind) == "disk-stall" and step.plan["nodes"][0] in topology.stores for step in steps)
    return (longest_ns(steps) if steps else 0) + (_RECOVERY_S + restarts_s + evicts * _SLOW_SCORE_S) * SECOND


def _why_ruled_out(scenario: WrittenRow, cluster: Cluster, topology: Topology) -> str:
    """Return why the options or the hosts file rule a row out; empty if they do not."""
    facilities = facilities_of(cluster)
    if scenario.name == UPGRADE:
        return "" if facilities.upgrades else "it needs --cluster docker and --upgrade-to"
    if TIDB in _roles_that_fail_over(scenario.faults) and len(topology.tidbs) < 2:
        return "it needs two TiDB servers, so that the clients can move on: use --cluster docker with --tidb 2"
    if hosts := facilities.hosts:
        return next(filter(None, (_why_not_on_hosts(fault, hosts, topology) for fault in scenario.faults)), "")
    if any(fault.kind == ZoneLoss.kind for fault in scenario.faults) and not topology.zones:
        return FAULTS[ZoneLoss.kind].why_impossible(topology)
    members = len(topology.pds)
    if PD in _roles_that_fail_over(scenario.faults) and members < SMALLEST_GROUP:
        return f"PD has {count(members, 'member')}, and needs {SMALLEST_GROUP} to keep a majority"
    return why_no_majority(scenario.faults, min(topology.replicas, len(topology.stores)))


def _why_not_on_hosts(fault: PlannedFault, hosts: UserHosts, topology: Topology) -> str:
    if fault.kind not in OF_NODES:
        is_allowed = is_own(fault.kind) or not (fault.duration or fault.kind == RollingRestart.kind)
        why_not = "on a cluster that it did not create, quorumquake only kills, freezes or cuts off a single server"
        return "" if is_allowed else why_not
    if not (role := _role_hit(fault)):
        return ""
    reasons = [why_not_on(fault.kind, node, hosts.hosts_file) for node in topology.roles.get(role, ())]
    lack = f"the hosts file has no {'member of PD' if role == PD else 'store'}"
    return next(iter(reasons), lack) if all(reasons) else ""


def why_no_majority(faults: Sequence[PlannedFault], replicas: int) -> str:
    """Return a reason if these faults ask for a failover, and no store could take over; otherwise empty."""
    if replicas < SMALLEST_GROUP and TIKV in _roles_that_fail_over(faults):
        return f"a region has {count(replicas, 'replica')}, and needs {SMALLEST_GROUP} to keep a majority"
    return ""


def _roles_that_fail_over(faults: Sequence[PlannedFault]) -> Iterator[str]:
    """Yield the roles whose leaders the faults silence. A fault that names its nodes may force an outage."""
    for fault in faults:
        if plain_kind(fault.kind) in _SILENCING and not has_sides(fault.plan):
            yield TIKV if fault.kind == ZoneLoss.kind else _role_hit(fault)


def _role_hit(fault: PlannedFault) -> str:
    on = fault.plan.get("on")
    return role_of(on) if isinstance(on, str) else ""


def notes_on_timers(options: RunOptions) -> list[str]:
    """Return a sentence if the election timers of new servers prolong the failures."""
    given_s = RowOptions.read(options).failure_time_s
    if options.docker is None or given_s or not any(row.scaled for row in chosen_rows(options)):
        return []
    timers, usual = ClusterSetup(options.docker, RunNeeds()).failover_timers(), Timers()
    elections = {"TiKV": (timers.election_ms, usual.election_ms), "PD": (timers.pd_election_ms, usual.pd_election_ms)}
    return [
        f"failures last longer than usual, because your settings let an election in {server} take {own_ms / 1000:g} s "
        f"instead of {usual_ms / 1000:g} s; --failure-time sets their length"
        for server, (own_ms, usual_ms) in elections.items()
        if own_ms > usual_ms
    ]
