"""Plans a run: resolves its options, makes the objects that take part, and draws the faults. Nothing is started yet."""

from __future__ import annotations

import dataclasses
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, get_args

import msgspec

from quorumquake.checkers.models import require_known
from quorumquake.checkers.run.coverage import modes_missed
from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import UserHosts, facilities_of
from quorumquake.cluster.service import SERVICE
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.tikv import pipelining
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.library import (
    CLIENT_GO,
    LibraryChoice,
    choose_library,
    describe_library,
    require_access,
)
from quorumquake.harness.check.files import require_models
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.given_options import read_options, run_fields, use_replacements
from quorumquake.harness.config.option_types import AUTO
from quorumquake.harness.config.options import RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, unknown_name
from quorumquake.harness.core.interfaces import HasModes, Workload
from quorumquake.harness.core.op import ReadFrom
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import either
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.traces import TRACEPARENT
from quorumquake.harness.feature import Settings
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.run.added_faults import not_added, with_added_faults
from quorumquake.harness.run.auto_rate import choose_load
from quorumquake.harness.run.clusters import faults_on_hosts, for_database, make_cluster, why_unsupported
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.blast_radius import narrow, require_allowed
from quorumquake.nemesis.clock_faults import StaleLease
from quorumquake.nemesis.registry import ALL, FAULTS, Selection, expand, names_of, select
from quorumquake.nemesis.schedule import (
    ELECTION_NS,
    QUICK_ELECTION_NS,
    Schedule,
    choose_left_out,
    complete_schedule,
    draw_schedule,
    short_run_calm_ns,
    shortest_limit_ns,
    tightened,
)
from quorumquake.nemesis.situation import Topology
from quorumquake.workloads.http import Http
from quorumquake.workloads.parts.client import Keyspace
from quorumquake.workloads.parts.modes import MIXED_COMMITS, Modes
from quorumquake.workloads.parts.registry import APPLICATION, make_workload, mistake_option, options_in_file, traits_of
from quorumquake.workloads.parts.registry import workload_options as resolve_options

_FIXES_LENGTH: Final = frozenset(("time-limit", "target", "epoch-size"))
MODES: Final = ("locks", "commit", "read-from", "staleness")  # the options about transactions


class Plan(msgspec.Struct):
    """A run that is ready to start. ``run_id`` is a part of the keys that the workload uses.

    The ids of its traces follow from ``trace_seed``, which is empty if it sends none.
    """

    spec: RunSpec
    run_id: str
    cluster: Cluster
    workload: Workload
    selection: Selection
    schedule: Schedule
    trace_seed: str = ""


def plan_run(spec: RunSpec) -> Plan:
    """Make the cluster and the workload, and draw the fault schedule.

    Raises:
        UsageError: the options do not fit together.
        EnvironmentFailure: the cluster cannot have one of the faults, or an SQL database does not answer.
    """
    run_id = "sim" if spec.simulated else secrets.token_hex(6)
    if spec.named is None and not spec.simulated:  # it repeats a run of an older version
        spec = dataclasses.replace(spec, named=spec.asked_nemeses())
    workload = make_workload(spec.workload, spec.workload_options, run_id)
    traits, features = traits_of(workload), features_of(spec)
    features.refuse(workload)
    if spec.target and SERVICE not in traits.needs:
        raise UsageError(f"--target is for the workload http, not for {spec.workload}")
    pipelining.check_options(spec, traits.usual_locks)
    if spec.uses_library:
        require_access(spec.client, Access.of(spec))
    cluster = make_cluster(spec)
    if reason := why_unsupported(workload, cluster):
        raise UsageError(f"the workload {spec.workload} cannot run here: {reason}")
    _require_models(spec, workload)
    if spec.uses_sql:
        spec = for_database(spec, workload)
        cluster = make_cluster(spec)
    set_modes(workload, spec)
    is_drawn = spec.faults is None and spec.operations is None  # the author of a scenario decides what it shows
    needs_overlap = is_drawn and spec.concurrency > 1 and traits.has_transactions
    spec = dataclasses.replace(spec, needs_overlap=needs_overlap)
    if spec.lease_step_s != RUN["lease-step"].off and StaleLease.kind not in spec.nemesis:
        raise UsageError(f"--lease-step needs --nemesis {StaleLease.kind}")
    selection = select(spec.nemesis, cluster.capabilities(), cluster.nodes)
    selection = msgspec.structs.replace(selection, skipped={**selection.skipped, **not_added(spec, cluster)})
    spec = _fitted(spec, features.settings)
    kinds = tuple(kind for kind in selection.kinds if names_of([kind])[0] in spec.nemesis)
    selection = msgspec.structs.replace(selection, kinds=kinds) if spec.left_out else selection
    topology = Topology.of(cluster.nodes, workload.keys(), workload.split_keys(), selection.aspects)
    schedule = _schedule_of(spec, selection, topology, features.settings)
    if hosts := facilities_of(cluster).hosts:
        schedule = _on_hosts(spec, schedule, hosts, Keyspace(workload.name, run_id))
    for feature in features.each:
        schedule = feature.wrap_schedule(schedule, topology)
    return Plan(spec, run_id, cluster, workload, selection, schedule, _start_traces(workload, spec, run_id))


def _fitted(spec: RunSpec, settings: Settings) -> RunSpec:
    """Leave out the faults of ``all`` for which the run has no time. A stored run keeps its choice."""
    if not spec.unnamed or spec.left_out or spec.faults is not None:
        return spec
    election_ns = QUICK_ELECTION_NS if settings.has_quick_elections else ELECTION_NS
    stream = Streams(spec.seed)("left out")
    competing = [name for name in spec.nemesis if name in spec.unnamed or name not in spec.added]
    left_out = choose_left_out(competing, spec.unnamed, stream, limit_ns=spec.time_limit_ns, election_ns=election_ns)
    kept = tuple(name for name in spec.nemesis if name not in left_out)
    return dataclasses.replace(spec, nemesis=kept, left_out=left_out, unnamed=spec.unnamed if left_out else ())


def _start_traces(workload: Workload, spec: RunSpec, run_id: str) -> str:
    """Give a workload that sends traces their seed, and return it. Only a simulated run repeats its ids."""
    if not isinstance(workload, Http) or workload.service.has_header(TRACEPARENT):
        return ""
    workload.trace_seed = f"{run_id}-{spec.seed}-{spec.timing}" if spec.simulated else run_id
    return workload.trace_seed


def _require_models(spec: RunSpec, workload: Workload) -> None:
    """Raise a UsageError if the run could not decide the models of ``--model``."""
    if not spec.model:
        return
    require_known(spec.model)
    kind = traits_of(workload).kind
    if kind is None:
        raise UsageError(f"the workload {spec.workload} is not judged by consistency models; omit --model")
    require_models(spec.model, kind)


def _schedule_of(spec: RunSpec, selection: Selection, topology: Topology, settings: Settings) -> Schedule:
    """Return the faults that a scenario names, or draw them."""
    if spec.faults is None:
        if spec.simulated:
            _require_time(spec, selection.kinds, topology)
        streams = Streams(spec.seed).below("nemesis")
        schedule = draw_schedule(
            selection.kinds,
            topology,
            streams,
            interval_ns=spec.interval_ns,
            limit_ns=spec.time_limit_ns,
            calm_start=spec.simulated,
            elections=settings.elections,
            calm_end_ns=short_run_calm_ns(spec.time_limit_ns) if spec.left_out else 0,
        )
        schedule = tightened(schedule) if spec.left_out else schedule
        return schedule.with_parameters(StaleLease.kind, back_ms=round(spec.lease_step_s * 1000))
    for fault in spec.faults:
        if fault.kind in selection.skipped:
            raise EnvironmentFailure(f"the fault {fault.kind} is not available here: {selection.skipped[fault.kind]}")
    return complete_schedule(spec.faults, topology, spec.time_limit_ns)


def _on_hosts(spec: RunSpec, schedule: Schedule, hosts: UserHosts, keys: Keyspace) -> Schedule:
    """Keep the faults within what the hosts file allows, and tell the cluster what they will need."""
    if spec.faults is None:
        schedule = narrow(schedule, hosts.hosts_file, spec.interval_ns)
    else:
        require_allowed(schedule, hosts.hosts_file)
    needs = {need for fault in schedule.faults for need in FAULTS[fault.kind].needs}
    hosts.expect(needs, (keys.start, keys.end) if spec.uses_library else (b"", b""))
    return schedule


def _require_time(spec: RunSpec, kinds: Sequence[str], topology: Topology) -> None:
    """Raise a UsageError if the run is too short to have a fault of each kind: it could not end as valid."""
    shortest_s = shortest_limit_ns(kinds, topology) / SECOND
    if kinds and spec.time_limit_s < shortest_s:
        what = f"{len(kinds)} kinds of faults" if len(kinds) > 1 else f"the fault {kinds[0]}"
        raise UsageError(
            f"--time-limit {spec.time_limit_s:g}s is too short for {what}: "
            f"use at least {shortest_s:g}s, or fewer faults with --nemesis"
        )


def set_modes(workload: Workload, spec: RunSpec) -> None:
    """Let the transactions of a workload lock, commit and read as the run asks for.

    Raises:
        UsageError: the workload has no transactions, or the client library cannot do it.
    """
    if isinstance(workload, HasModes) and workload.has_transactions:
        workload.modes = Modes.of(spec, workload.usual_locks)
    elif names := [f"--{name}" for name in MODES if getattr(spec, RUN[name].field) != RUN[name].off]:
        raise UsageError(f"{names[0]} is for transactions, and the workload {spec.workload} has none")
    if not spec.simulated and not spec.uses_sql and spec.client == "tikv-client":
        for name in ("commit", "read-from"):
            mode = getattr(spec, RUN[name].field)
            if mode != RUN[name].off:
                raise UsageError(f"--{name} {mode} does not work with tikv-client; add --client client-go")


def used_client(spec: RunSpec) -> str:
    """Return `` with client-go 2.0.8`` and the like, or how an SQL database is used; else nothing."""
    if spec.server:
        return f" ({spec.server}, {spec.isolation}{f', {spec.locks} locks' if spec.locks else ''})"
    reason = f" ({spec.client_reason})" if spec.client_reason else ""
    return f" with {describe_library(spec.client)}{reason}" if spec.uses_library else ""


def unused_modes(spec: RunSpec) -> str:
    """Name the ways to commit and to read that a run on TiKV never asked for, and the option; empty for other runs."""
    if not spec.uses_library or spec.operations is not None or features_of(spec).settings.counts_modes:
        return ""
    modes = Modes.of(spec)
    asked: dict[str, int] = dict.fromkeys((*modes.commit, *modes.read_from), 1)
    if not (unused := modes_missed(asked, (*MIXED_COMMITS, *get_args(ReadFrom)))):
        return ""
    option = "--deep" if spec.cluster_choice.owned else "--commit mixed --read-from mixed"
    client = "" if spec.client == CLIENT_GO else f" --client {CLIENT_GO}"
    return f"this run had no {either(unused)}; {option}{client} tests them"


def make_spec(workload: str, workload_options: Mapping[str, Any] | None = None, **options: Any) -> RunSpec:
    """Make the spec of a run. Options have the same defaults as on the command line.

    Args:
        workload: the name of the workload.
        workload_options: options of the workload.
        options: options of ``quorumquake run``, with underscores: ``seed=7, bug="unsynced-log", time_limit="2m"``.

    Raises:
        UsageError: a name or a value is wrong.
    """
    return spec_of(workload, {**read_options(options, RUN | SERVERS), "workload-opt": workload_options or {}}, {})


def defaults_of(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults that the features give a run with these options."""
    return {name: value for feature in FEATURES for name, value in feature.defaults(workload, given).items()}


def spec_of(
    workload: str, typed: Mapping[str, Any], file: Mapping[str, Any], *, may_choose_rate: bool = False
) -> RunSpec:
    """Make the spec of a run from the options of the command line and, where it has none, of the TOML file.

    Only with ``may_choose_rate`` can ``--rate auto`` be a default. Gates, scenarios and programs keep a fixed load.

    Raises:
        UsageError: a name or a value is wrong.
    """
    typed, file = use_replacements(workload, typed), use_replacements(workload, file)
    file["workload-opt"] = options_in_file(workload, file["workload-opt"])
    if str(bug := typed.get("bug") or file.get("bug")).startswith(APPLICATION):  # works on every cluster
        options = {**typed.get("workload-opt", {}), **mistake_option(workload, str(bug))}
        typed, file = ({name: value for name, value in given.items() if name != "bug"} for given in (typed, file))
        typed["workload-opt"] = options
    defaults = defaults_of(workload, {**file, **typed})
    if not may_choose_rate:
        defaults.pop("rate", None)
    file = defaults | file
    fields = run_fields(typed, file)
    cluster, bug, names = parse_cluster(fields["cluster"]), fields["bug"], fields["nemesis"]
    if bug is not None and bug not in BUGS:
        raise unknown_name("bug", bug, BUGS)
    if fields["hosts"]:
        names = faults_on_hosts(fields["hosts"], names)
    if cluster.in_kubernetes:
        if ALL in (names or ()):
            raise UsageError("on Kubernetes, name each fault that you allow, such as --nemesis partition,kill,pause")
        fields["client"] = fields["client"] or CLIENT_GO  # the image has it
        fields["image"] = fields["image"] or (
            f"quorumquake:{own_version().partition('+')[0]}" if "cluster" in typed else ""
        )
    if is_unnamed := names is None:
        names = BUGS[bug].needs if bug else (ALL,) if cluster.owned else ()
    if fields["client"] is None:
        chosen = choose_library() if not fields["target"] else LibraryChoice(RUN["client"].off)
        fields |= {"client": chosen.name, "client_reason": chosen.reason}
    given = fields["workload_options"]
    fields["workload_options"] = resolve_options(workload, given)
    fields["accepted"] = read_known(Path(fields["known"])) if fields["known"] else ()
    # Elections of a real cluster take up to 20 s, so one minute may be too short for a verdict.
    fields["extends"] = cluster.owned and not cluster.simulated and not _FIXES_LENGTH & {*typed, *file}
    fields["named"] = None if cluster.simulated else tuple(names)
    is_auto = fields["rate"] == AUTO
    fields |= {"nemesis": (), "rate": 0 if is_auto else fields["rate"]}
    spec = _with_nemeses(RunSpec(workload=workload, **fields), names)
    if is_unnamed and ALL in names:
        spec = with_added_faults(spec, given)
    return choose_load(spec, keeps_concurrency="concurrency" in {*typed, *file}) if is_auto else spec


def _with_nemeses(spec: RunSpec, names: Sequence[str]) -> RunSpec:
    """Return the spec with the nemeses that the names of ``--nemesis`` stand for on its cluster."""
    if ALL not in names:
        return dataclasses.replace(spec, nemesis=expand(names, {}))
    cluster = make_cluster(spec)
    nemesis = expand(names, cluster.capabilities(), cluster.nodes)
    may_leave_out = spec.cluster_choice.owned and not spec.simulated
    unnamed = tuple(name for name in nemesis if name not in names) if may_leave_out else ()
    return dataclasses.replace(spec, nemesis=nemesis, unnamed=unnamed)
