"""Plans the faults of a run: chooses the nemeses, fits them to its length, and draws their schedule."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from functools import partial

import msgspec

from quorumquake.cluster.api import RELAY_RAFT, Capability, Cluster
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.facilities import UserHosts, facilities_of
from quorumquake.cluster.tikv.layout import replicas_of
from quorumquake.cluster.tikv.store_labels import why_not_replaced
from quorumquake.harness.config.fault_choice import MINUS, FaultChoice
from quorumquake.harness.config.options import RUN, RunOptions
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Settings
from quorumquake.harness.history.fault_table import OUTAGE, needs_disks, nemesis_row
from quorumquake.harness.run.clusters import (
    offer_of,
    timers_for,
)
from quorumquake.nemesis.blast_radius import narrow, require_allowed
from quorumquake.nemesis.clock_faults import StaleLease
from quorumquake.nemesis.outage_schedule import cycle_s, draw_with_outages
from quorumquake.nemesis.registry import (
    ALL,
    DEEP,
    FAULTS,
    NEMESES,
    RAFT,
    NemesisOption,
    Selection,
    expand,
    names_of,
    select,
    why_unavailable,
)
from quorumquake.nemesis.scenario_notes import has_drawn_time, scenario_notes
from quorumquake.nemesis.schedule import (
    ALWAYS_KEPT,
    ELECTION_NS,
    OPENING,
    QUICK_ELECTION_NS,
    DrillPlan,
    Schedule,
    choose_left_out,
    complete_schedule,
    draw_schedule,
    roomy_limit_ns,
    short_run_calm_ns,
    shortest_limit_ns,
    thinned,
    tightened,
)
from quorumquake.nemesis.situation import Topology
from quorumquake.workloads.parts.client import Keyspace


def choose_faults(options: RunOptions, added: tuple[str, ...]) -> FaultChoice:
    """Replace ``all`` or ``deep`` in ``--nemesis`` by the nemeses that the cluster supports and the user has kept.

    Args:
        options: the options of the run.
        added: the nemeses that features add to ``all``. A short run may leave out the disruptive ones.

    Raises:
        UsageError: a name is wrong.
        EnvironmentFailure: the cluster supports no fault.
    """
    option = NemesisOption.of(options.nemesis)
    names = dict.fromkeys(ALL if name == DEEP else name for name in options.nemesis)
    asked = None if options.simulated else tuple(sorted(names, key=lambda name: name.startswith(MINUS)))
    if not option.base:
        return FaultChoice(expand(option.named, {}), asked)
    offer = offer_of(options, prepared_for=added)
    replicas = _replicas(options)
    usual = expand([ALL, *option.named], offer.capabilities, offer.nodes, replicas)
    possible = [name for name in added if not why_unavailable(name, offer.capabilities, offer.nodes, replicas)]
    injected = option.take_away(expand([*usual, *possible], {}))
    own = usual if options.cluster_choice.own_real_servers else ()
    expendable = [name for name in (*own, *filter(_is_disruptive, possible)) if name not in option.named]
    unnamed = tuple(name for name in expendable if name in injected)
    return FaultChoice(injected, asked, unnamed, added=added, has_opening=bool(own))


def _replicas(options: RunOptions) -> int:
    return replicas_of(options.docker) if options.docker else USUAL_REPLICAS


def _is_disruptive(name: str) -> bool:
    return any(fault.recovery_ms for fault in NEMESES[name].faults)


def keeping_disks(options: RunOptions, choice: FaultChoice) -> RunOptions:
    """Return the options with ``--disks`` if the user took away the nemesis that gave disks to other faults too."""
    giving = tuple(name for name in choice.removed if needs_disks(name))
    are_used = any(kind.disk for name in choice.injected for kind in nemesis_row(name).kinds)
    if options.docker is None or not giving or not are_used:
        return options
    if why_unavailable(giving[0], *offer_of(options, prepared_for=giving)):
        return options
    return dataclasses.replace(options, docker=dataclasses.replace(options.docker, disks=True))


def fit_faults(
    options: RunOptions, choice: FaultChoice, cluster: Cluster, settings: Settings
) -> tuple[FaultChoice, Selection]:
    """Return the chosen nemeses for which a run has time, and the kinds of their faults that its cluster supports.

    Raises:
        UsageError: an option needs a nemesis that the run lacks.
        EnvironmentFailure: the cluster supports no fault of one of the nemeses.
    """
    if options.lease_step_s != RUN["lease-step"].off and StaleLease.kind not in choice.injected:
        raise UsageError(f"--lease-step needs --nemesis {StaleLease.kind}")
    capabilities = cluster.capabilities()
    if options.record_messages:
        _require_relay(capabilities.get(RELAY_RAFT))
    _refuse_conflicts(options, choice)
    # With ``all``, the selection says what the cluster lacks, although the run does not have all that it supports.
    selection = select([*choice.injected, ALL] if choice.removed else choice.injected, capabilities, cluster.nodes)
    unwanted = {kind for name in choice.removed for kind in NEMESES[name].kinds}
    skipped = {what: reason for what, reason in selection.skipped.items() if what.split()[0] not in unwanted}
    for name in choice.wanted_additions:
        if name not in (*choice.injected, *choice.left_out):
            skipped[name] = why_unavailable(name, capabilities, cluster.nodes, _replicas(options))
    choice = _within_time_limit(choice, options, settings)
    kinds = selection.kinds
    if choice.left_out or choice.removed:
        kinds = tuple(kind for kind in kinds if names_of([kind])[0] in choice.injected)
    return choice, msgspec.structs.replace(selection, kinds=kinds, skipped=skipped)


def _within_time_limit(choice: FaultChoice, options: RunOptions, settings: Settings) -> FaultChoice:
    """Leave out the expendable nemeses for which the run has no time. A stored run or a scenario keeps its choice."""
    if not choice.expendable or choice.left_out or options.faults is not None:
        return choice
    others = [name for name in choice.injected if name != OUTAGE]
    taken_s = needed_limit_s(options, [OUTAGE]) if OUTAGE in choice.injected else 0
    left_out = choose_left_out(
        [name for name in others if name not in choice.added or _is_disruptive(name)],
        [name for name in choice.expendable if not (choice.has_opening and name in ALWAYS_KEPT)],
        Streams(options.seed)("left out"),
        limit_ns=options.time_limit_ns - round(taken_s * SECOND),
        election_ns=QUICK_ELECTION_NS if settings.has_quick_elections else ELECTION_NS,
        preferred=names_of(_opening(choice)),
    )
    kept = tuple(name for name in choice.injected if name not in left_out)
    return choice._replace(injected=kept, left_out=left_out, expendable=choice.expendable if left_out else ())


def _opening(choice: FaultChoice) -> tuple[str, ...]:
    return OPENING if choice.has_opening else ()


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
        why_not_replaced=why_not_replaced(servers.labels, replicas),
    )


def make_schedule(
    options: RunOptions, choice: FaultChoice, selection: Selection, topology: Topology, settings: Settings
) -> Schedule:
    """Return the faults that a scenario names, or draw them."""
    if options.faults is None:
        draw = partial(_draw_faults, options=options, choice=choice, topology=topology, settings=settings)
        if OUTAGE in names_of(selection.kinds):
            streams = Streams(options.seed).below("nemesis")
            return draw_with_outages(selection.kinds, topology, streams, options.time_limit_ns, draw)
        if options.simulated:
            _require_time(options, selection.kinds, topology)
        return draw(selection.kinds, options.time_limit_ns)
    for fault in options.faults:
        if fault.kind in selection.skipped:
            raise EnvironmentFailure(f"the fault {fault.kind} is not available here: {selection.skipped[fault.kind]}")
    return complete_schedule(options.faults, topology, options.time_limit_ns)


def _draw_faults(
    kinds: Sequence[str],
    limit_ns: int,
    *,
    options: RunOptions,
    choice: FaultChoice,
    topology: Topology,
    settings: Settings,
) -> Schedule:
    streams = Streams(options.seed).below("nemesis")
    schedule = draw_schedule(
        kinds,
        topology,
        streams,
        interval_ns=options.interval_ns,
        limit_ns=limit_ns,
        calm_start=options.simulated,
        elections=settings.elections,
        calm_end_ns=short_run_calm_ns(limit_ns) if choice.left_out else 0,
        opening=_opening(choice),
    )
    if RAFT in choice.added:
        schedule = thinned(schedule, streams("thinned"))
    schedule = tightened(schedule, _opening(choice)) if choice.left_out else schedule
    return schedule.with_parameters(StaleLease.kind, back_ms=round(options.lease_step_s * 1000))


def default_limit_s(options: RunOptions, choice: FaultChoice) -> float:
    """Return the time limit if the user gives none: room for an outage, or for the opening and the named nemeses."""
    if cycle := needed_limit_s(options, choice.injected):
        return cycle
    if not choice.has_opening:
        return options.time_limit_s
    wanted = {*names_of(OPENING), *(choice.asked or ())}.intersection(choice.injected)
    return max(options.time_limit_s, roomy_limit_ns(wanted) / SECOND)


def needed_limit_s(options: RunOptions, nemeses: Sequence[str]) -> float:
    """Return the length of one cycle if these nemeses have an outage, and otherwise 0."""
    if OUTAGE not in nemeses or not (options.docker or options.simulated):
        return 0.0
    return float(cycle_s(timers_for(options), len(nemeses) - 1))


def prepare_cluster(schedule: Schedule, cluster: Cluster) -> None:
    """Let each kind of fault in the schedule ask the cluster for what it needs."""
    for kind in dict.fromkeys(fault.kind for fault in schedule.faults):
        FAULTS[kind].prepare_cluster(cluster)


def prepare_for_drill(drill: DrillPlan, cluster: Cluster, keys: Keyspace) -> None:
    """Let the faults of a drill ask the cluster for what they need, and tell the user's hosts what to expect."""
    faults = [FAULTS[row.kind] for row in drill.rows if not row.why_not and row.kind in FAULTS]
    for fault in faults:
        fault.prepare_cluster(cluster)
    if hosts := facilities_of(cluster).hosts:
        hosts.expect({need for fault in faults for need in fault.needs}, (keys.start, keys.end))


def _require_relay(relay: Capability | None) -> None:
    if relay is None:
        raise UsageError("--record-messages needs --cluster docker, which creates the stores for this run")
    if not relay.available:
        raise UsageError(f"--record-messages does not work here: {relay.reason}")


def _refuse_conflicts(options: RunOptions, choice: FaultChoice) -> None:
    """Raise a UsageError if the run has a nemesis or an option that the row of one of its nemeses rules out."""
    given = {"--record-messages": options.record_messages, "--upgrade-to": len(options.releases) > 1}
    for name in choice.injected:
        for other, reason in nemesis_row(name).rules_out.items():
            if other in choice.injected or given.get(other):
                remedy = f"add {MINUS}{other} to --nemesis" if other in choice.added else "omit one of them"
                raise UsageError(f"{name} does not work with {other}, {reason}: {remedy}")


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


def limit_to_hosts(options: RunOptions, schedule: Schedule, hosts: UserHosts, keys: Keyspace) -> Schedule:
    """Return the schedule restricted to the faults that the user's hosts file allows.

    A scenario's faults are validated instead. Also pass to ``hosts`` the capabilities and the key range that the faults
    need.
    """
    if options.faults is None:
        schedule = narrow(schedule, hosts.hosts_file, options.interval_ns)
    else:
        require_allowed(schedule, hosts.hosts_file)
    needs = {need for fault in schedule.faults for need in FAULTS[fault.kind].needs}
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
