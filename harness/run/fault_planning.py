"""Makes the schedule of a run's faults, and prepares the cluster for it."""

from collections.abc import Sequence
from functools import partial

import msgspec

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import UserHosts, facilities_of
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.cluster.tikv.setup.spare_stores import PINNED
from quorumquake.cluster.tikv.setup.store_labels import why_not_replaced
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Features
from quorumquake.harness.feature.services import TunesElections
from quorumquake.harness.history.fault_table import OUTAGE
from quorumquake.harness.run.fault_selection import opening_of
from quorumquake.nemesis.blast_radius import narrow, require_allowed
from quorumquake.nemesis.clock_faults import StaleLease
from quorumquake.nemesis.outage_schedule import draw_with_outages
from quorumquake.nemesis.registry import FAULTS, RAFT, Selection, names_of
from quorumquake.nemesis.scenario_notes import has_drawn_time, scenario_notes
from quorumquake.nemesis.schedule import (
    DrillPlan,
    Schedule,
    complete_schedule,
    draw_schedule,
    short_run_calm_ns,
    shortest_limit_ns,
    thinned,
    tightened,
)
from quorumquake.nemesis.schedule_builder import ElectionTimes
from quorumquake.nemesis.situation import Topology
from quorumquake.nemesis.step_checks import require_listed_nodes
from quorumquake.nemesis.tidb_schedule import draw_tidb_faults
from quorumquake.nemesis.waits import require_visible
from quorumquake.workloads.parts.client import Keyspace


def topology_of(options: RunOptions, cluster: Cluster, workload: Workload, selection: Selection) -> Topology:
    """Return what the schedule must know of a run's cluster and keys."""
    topology = Topology.of(cluster.nodes, workload.keys(), workload.split_keys(), selection.aspects)
    if OUTAGE in options.nemesis:
        topology = msgspec.structs.replace(topology, timers=facilities_of(cluster).timers())
    if (servers := options.docker) is None:
        return topology
    # Stored runs without Raft faults must draw the same faults again, and these never depended on --pd-config.
    replicas = replicas_of(servers) if {RAFT, OUTAGE} & set(options.nemesis) else servers.replicas or topology.replicas
    return msgspec.structs.replace(
        topology,
        replicas=replicas,
        tick_ms=servers.tick_ms or topology.tick_ms,
        why_not_replaced=PINNED if servers.has_rules else why_not_replaced(servers.labels, replicas),
        has_rules=servers.has_rules,
    )


def make_schedule(
    options: RunOptions, choice: FaultChoice, selection: Selection, topology: Topology, features: Features
) -> Schedule:
    """Return the faults that a scenario names, or draw them."""
    if options.faults is None:
        tuner = features.find(TunesElections)
        elections = tuner.election_times if tuner else None
        draw = partial(_draw_faults, options=options, choice=choice, topology=topology, elections=elections)
        if OUTAGE in names_of(selection.kinds):
            streams = Streams(options.seed).below("nemesis")
            return draw_with_outages(selection.kinds, topology, streams, options.time_limit_ns, draw)
        if options.simulated:
            _require_time(options, selection.kinds, topology)
        return draw(selection.kinds, options.time_limit_ns)
    for fault in options.faults:
        if fault.kind in selection.skipped:
            reason = f"the fault {fault.kind} is not available here: {selection.skipped[fault.kind]}"
            raise EnvironmentFailure(": ".join(filter(None, (fault.place, reason))))
        if options.has_written_faults:
            require_listed_nodes(fault, topology)
    schedule = complete_schedule(options.faults, topology, options.time_limit_ns)
    return msgspec.structs.replace(schedule, is_written=options.has_written_faults)


def _draw_faults(
    kinds: Sequence[str],
    limit_ns: int,
    *,
    options: RunOptions,
    choice: FaultChoice,
    topology: Topology,
    elections: ElectionTimes | None,
) -> Schedule:
    streams = Streams(options.seed).below("nemesis")
    calm_end_ns = short_run_calm_ns(limit_ns) if choice.left_out else 0
    schedule = draw_schedule(
        kinds,
        topology,
        streams,
        interval_ns=options.interval_ns,
        limit_ns=limit_ns,
        calm_start=options.simulated,
        elections=elections,
        calm_end_ns=calm_end_ns,
        opening=opening_of(choice),
    )
    if RAFT in choice.added:
        schedule = thinned(schedule, streams("thinned"))
    schedule = tightened(schedule, opening_of(choice)) if choice.left_out else schedule
    if topology.tidbs:
        until_ns = limit_ns - calm_end_ns
        of_tidb = draw_tidb_faults(kinds, topology, streams, interval_ns=options.interval_ns, until_ns=until_ns)
        schedule = Schedule.of([*schedule.faults, *of_tidb], limit_ns)
    return schedule.with_parameters(StaleLease.kind, back_ms=round(options.lease_step_s * 1000))


def prepare_cluster(schedule: Schedule, cluster: Cluster) -> None:
    """Let each kind of fault in the schedule ask the cluster for what it needs. Raises UsageError."""
    require_visible(schedule.faults, cluster)
    for kind in dict.fromkeys(fault.kind for fault in schedule.faults):
        FAULTS[kind].prepare_cluster(cluster)
    for fault in schedule.faults:
        FAULTS[fault.kind].prepare_plan(fault.plan, cluster)


def prepare_for_drill(drill: DrillPlan, cluster: Cluster, keys: Keyspace) -> None:
    """Let the faults of a drill ask the cluster for what they need, and tell the user's hosts what to expect."""
    prepare_cluster(Schedule(drill.faults), cluster)
    if hosts := facilities_of(cluster).hosts:
        hosts.expect({need for fault in drill.faults for need in FAULTS[fault.kind].needs}, (keys.start, keys.end))


def notes_on_faults(options: RunOptions, schedule: Schedule, topology: Topology) -> tuple[str, ...]:
    """Return a sentence for each value of a scenario's faults that the run limits, replaces or ignores."""
    if options.faults is None:
        return ()

    def is_written(fault: PlannedFault) -> bool:
        is_shrunk = options.operations is not None  # ``shrink`` rounds the times, as a person would
        return options.keeps_times or not (is_shrunk or has_drawn_time(fault, topology, schedule.limit_ns))

    may_wait = not options.simulated and not options.keeps_times
    notes = scenario_notes(
        options.faults, schedule, topology, is_written=is_written, may_wait=may_wait, in_turn=options.is_guest
    )
    return tuple(notes)


def limit_to_hosts(
    options: RunOptions, schedule: Schedule, hosts: UserHosts, keys: Keyspace, later: Sequence[str] = ()
) -> Schedule:
    """Return the schedule restricted to the faults that the user's hosts file allows.

    A scenario's faults are validated instead. Also pass to ``hosts`` the capabilities and the key range that the faults
    need, and those of the kinds that the user may order ``later``.
    """
    if options.faults is None:
        schedule = narrow(schedule, hosts.hosts_file, options.interval_ns)
    else:
        require_allowed(schedule, hosts.hosts_file)
    kinds = {*later, *(fault.kind for fault in schedule.faults)}
    needs = {need for kind in kinds for need in FAULTS[kind].needs}
    hosts.expect(needs, (keys.start, keys.end) if options.uses_library else (b"", b""))
    return schedule


def _require_time(options: RunOptions, kinds: Sequence[str], topology: Topology) -> None:
    """Raise a UsageError if the run is too short to have a fault of each kind: it could not end as valid."""
    shortest_s = shortest_limit_ns(kinds, topology) / SECOND
    if kinds and options.time_limit_s < shortest_s:
        what = f"{len(kinds)} kinds of faults" if len(kinds) > 1 else f"the fault {kinds[0]}"
        raise UsageError(
            f"--time-limit {options.time_limit_s:g}s is too short for {what}: "
            f"use at least {shortest_s:g}s, or fewer faults with --nemesis"
        )
