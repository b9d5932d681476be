"""Plans a run. Nothing is started yet, and the options flow one way.

1. ``read_asked_run`` resolves what the user asked for.
2. ``spec_of`` adds what the cluster can do, and makes the ``RunSpec``. Programs and stored runs enter here.
3. ``plan_run`` makes the cluster and the workload, and draws the faults.
"""

import dataclasses
import secrets
from collections.abc import Callable, Mapping
from typing import Any, Final, get_args

import msgspec

from quorumquake.checkers.models import require_known
from quorumquake.checkers.run.coverage import modes_missed
from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.library import CLIENT_GO, Driver, describe_library, require_access
from quorumquake.harness.check.verdicts import require_models
from quorumquake.harness.config.capabilities import owners_of
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.option_types import AUTO, MIXED
from quorumquake.harness.config.options import RESERVED, RUN, SERVERS, RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import HasModes, Workload
from quorumquake.harness.core.op import ReadFrom
from quorumquake.harness.core.text import either
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import AddedFaults, names_of
from quorumquake.harness.feature.rare_hooks import AddsWorkloads
from quorumquake.harness.feature.services import TunesElections, counts_modes
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.asked import can_mix_commits, read_asked_run
from quorumquake.harness.run.auto_rate import ChosenLoad, choose_load
from quorumquake.harness.run.chosen_driver import driver_of
from quorumquake.harness.run.clusters import make_cluster, why_unsupported
from quorumquake.harness.run.credentials import with_credentials
from quorumquake.harness.run.fault_planning import (
    limit_to_hosts,
    make_schedule,
    notes_on_faults,
    prepare_cluster,
    prepare_for_drill,
    topology_of,
)
from quorumquake.harness.run.fault_selection import choose_faults, default_limit_s, fit_faults, keeping_disks
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.stored.options import with_todays_names
from quorumquake.harness.tested_system import system_of
from quorumquake.nemesis.registry import ALL, DEEP, Selection
from quorumquake.nemesis.schedule import Schedule
from quorumquake.workloads.parts.client import Keyspace
from quorumquake.workloads.parts.modes import MIXED_COMMITS, Modes
from quorumquake.workloads.parts.registry import make_workload, traits_of

MODES: Final = ("locks", "commit", "read-from", "staleness")  # the options about transactions


class Plan(msgspec.Struct):
    """A run that is ready to start. ``run_id`` is a part of the keys that the workload uses.

    The ids of its traces follow from ``trace_seed``, which is empty if it sends none. ``driver`` is None for
    tikv-client and the pinned client-go. ``why_keep_no_data`` gets the results of an invalid run; if it returns a
    reason, the run does not keep the data of its servers. ``notes`` names each value of a scenario's faults that
    the run does not use as it is written. A run gets no HTML report if ``needs_report`` says so at its end.
    """

    spec: RunSpec
    run_id: str
    cluster: Cluster
    workload: Workload
    selection: Selection
    schedule: Schedule
    trace_seed: str = ""
    driver: Driver | None = None
    why_keep_no_data: Callable[[Results], str] | None = None
    notes: tuple[str, ...] = ()
    needs_report: Callable[[Results, History], bool] | None = None

    @property
    def skipped_faults(self) -> Mapping[str, str]:
        """The faults that the run would draw, but that its real cluster lacks, each with the reason."""
        return self.selection.skipped if not self.spec.simulated and self.spec.faults is None else {}


def plan_run(spec: RunSpec) -> Plan:
    """Make the cluster and the workload, and draw the fault schedule.

    Raises:
        UsageError: the options do not fit together.
        EnvironmentFailure: the cluster cannot have one of the faults, or does not answer.
    """
    spec = with_credentials(spec)
    driver = driver_of(spec)
    spec = dataclasses.replace(spec, library=driver.facts if driver else None, tidb_servers=())
    run_id = "sim" if spec.simulated else secrets.token_hex(6)
    workload = make_workload(spec.workload, spec.workload_options, run_id)
    traits = traits_of(workload)
    features = features_of(spec)
    features.refuse(workload)
    system = system_of(spec)
    system.refuse_workload(spec, workload)
    _check_pipelined(spec, traits.usual_locks)
    if spec.uses_library:
        require_access(spec.used_library, Access.of(spec))
    quick_elections = any(feature.has_quick_elections for feature in features.all(TunesElections))
    cluster = make_cluster(spec, quick_elections=quick_elections, system=system)
    _require_support(spec, workload, cluster)
    if (spec := with_tidb_of(cluster, spec)).through_tidb:
        features = features_of(spec)
        features.refuse(workload)
    spec = system.identify(spec, workload)
    set_modes(workload, spec)

    faults, selection = fit_faults(spec, _chosen_faults(spec), cluster, quick_elections=quick_elections)
    topology = topology_of(spec, cluster, workload, selection)
    schedule = make_schedule(spec, faults, selection, topology, features)
    prepare_cluster(schedule, cluster)
    notes = notes_on_faults(spec, schedule, topology)
    if hosts := facilities_of(cluster).hosts:
        later = selection.kinds if spec.has_ordered_faults else ()
        schedule = limit_to_hosts(spec, schedule, hosts, Keyspace(workload.name, run_id), later)
    for feature in features.each:
        schedule = feature.wrap_schedule(schedule, topology, cluster)
    if schedule.drill:
        prepare_for_drill(schedule.drill, cluster, Keyspace(workload.name, run_id))
        notes += schedule.drill.notes
        # It ends with its last row, so this only serves the progress line and the estimates of memory and disk.
        spec = dataclasses.replace(spec, time_limit_s=float(schedule.drill.expected_ns // SECOND))

    is_drawn = spec.faults is None and spec.operations is None  # the author of a scenario decides what it shows
    needs_overlap = is_drawn and spec.concurrency > 1 and traits.has_transactions
    capabilities = owners_of(names_of([type(feature) for feature in features.each]))
    stored = dataclasses.replace(spec, needs_overlap=needs_overlap, capabilities=capabilities, **faults._asdict())
    trace_seed = system.start_traces(spec, workload, run_id)
    return Plan(stored, run_id, cluster, workload, selection, schedule, trace_seed, driver, notes=notes)


def with_tidb_of(cluster: Cluster, spec: RunSpec) -> RunSpec:
    """Return the spec with the TiDB servers of its cluster."""
    return dataclasses.replace(spec, tidb_servers=tuple(facilities_of(cluster).tidb_addresses))


def _chosen_faults(spec: RunSpec) -> FaultChoice:
    """Return the nemeses that a spec brings to a new run. They come from ``spec_of``, a program or a stored run."""
    choice = FaultChoice.of(spec)
    if choice.named is None and not spec.simulated:  # it repeats a run of an older version
        return choice._replace(named=spec.asked_nemeses())
    return choice


def _check_pipelined(spec: RunSpec, usual_locks: str) -> None:
    """Raise a UsageError if the run asks for pipelined commits, and its other options or its workload exclude them.

    A pipelined transaction writes its locks before it commits.
    """
    if spec.commit != "pipelined":
        return
    if not spec.cluster_choice.real_tikv:
        raise UsageError("--commit pipelined needs a real TiKV: use --cluster docker or --cluster pd://HOST:PORT")
    if spec.locks not in (None, "optimistic"):
        raise UsageError("--commit pipelined is only for optimistic transactions; use --locks optimistic")
    if usual_locks == "pessimistic" and not spec.locks:
        raise UsageError(f"--commit pipelined is only for optimistic transactions, and {spec.workload} uses others")


def _require_support(options: RunOptions, workload: Workload, cluster: Cluster) -> None:
    """Raise a UsageError if the cluster cannot run the workload, or its checkers cannot decide ``--model``."""
    if reason := why_unsupported(workload, cluster):
        raise UsageError(f"the workload {options.workload} cannot run here: {reason}")
    if not options.model:
        return
    require_known(options.model)
    kind = traits_of(workload).kind
    if kind is None:
        raise UsageError(f"the workload {options.workload} is not judged by consistency models; omit --model")
    require_models(options.model, kind)


def set_modes(workload: Workload, options: RunSpec) -> None:
    """Let the transactions of a workload lock, commit and read as the run asks for.

    Raises:
        UsageError: the workload has no transactions, or the client library cannot do it.
    """
    if isinstance(workload, HasModes) and workload.has_transactions:
        workload.modes = Modes.of(options, workload.usual_locks)
    elif names := [f"--{name}" for name in MODES if getattr(options, RUN[name].field) != RUN[name].off]:
        raise UsageError(f"{names[0]} is for transactions, and the workload {options.workload} has none")
    if options.uses_library and options.client == "tikv-client":
        for name in ("commit", "read-from"):
            mode = getattr(options, RUN[name].field)
            if mode != RUN[name].off:
                raise UsageError(f"--{name} {mode} does not work with tikv-client; add --client client-go")


def used_client(spec: RunSpec) -> str:
    """Return a phrase that names the client library or the server, such as `` with client-go 2.0.8``; or empty."""
    if not spec.uses_library:
        return system_of(spec).describe(spec)
    if not spec.through_tidb and (spec.hosts or spec.cluster_choice.kept):  # a suite has not planned its runs yet
        spec = with_tidb_of(make_cluster(spec), spec)
    return " through TiDB" if spec.through_tidb else f" with {describe_library(spec.used_library)}"


def unused_modes(spec: RunSpec) -> str:
    """Return a hint that names the ways to commit and read that a run on TiKV did not use; empty if none is due."""
    if not spec.uses_library or spec.operations is not None:
        return ""
    if counts_modes(features_of(spec)) and not spec.added_commits:  # its results say what it has missed
        return ""
    modes = Modes.of(spec)
    asked: dict[str, int] = dict.fromkeys((*modes.commit, *modes.read_from), 1)
    possible = [
        mode for mode in (*MIXED_COMMITS, *get_args(ReadFrom)) if not (spec.library and spec.library.lacks(mode))
    ]
    if not (unused := modes_missed(asked, possible)):
        return ""
    option = "--deep" if spec.cluster_choice.owned else "--commit mixed --read-from mixed"
    client = "" if spec.library or spec.client == CLIENT_GO else f" --client {CLIENT_GO}"
    return f"this run had no {either(unused)}; {option}{client} tests them"


def make_spec(workload: str, workload_options: Mapping[str, Any] | None = None, **options: Any) -> RunSpec:
    """Make the spec of a run. Options have the defaults of the command line, but ``commit`` is never mixed unasked.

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


def added_workloads(given: Mapping[str, Any]) -> list[str]:
    """Return the workloads that the features add to a gate or to ``guarantees`` with these options."""
    adding = (feature for feature in FEATURES if issubclass(feature, AddsWorkloads))
    return [workload for feature in adding for workload in feature.added_workloads(given)]


def spec_of(
    workload: str,
    typed: Mapping[str, Any],
    file: Mapping[str, Any],
    *,
    may_choose_rate: bool = False,
    may_mix_commits: bool = False,
    nemesis_is_default: bool = False,
) -> RunSpec:
    """Make the spec of a run from its options, and from what its cluster can do.

    Args:
        workload: the name of the workload.
        typed: the options of the command line.
        file: the options of the TOML file, which count where ``typed`` has none.
        may_choose_rate: whether ``--rate auto`` can be a default. Gates, scenarios and programs keep a fixed load.
        may_mix_commits: whether ``--commit mixed`` can be a default. Only ``run WORKLOAD`` and gates have it.
        nemesis_is_default: the caller has set the option ``nemesis``, not the user, so features may still add faults.

    Raises:
        UsageError: a name or a value is wrong.
    """
    file = with_todays_names(workload, {name: value for name, value in file.items() if name not in RESERVED})
    of_workload = {**file.get("workload-opt", {}), **typed.get("workload-opt", {})}
    defaults = defaults_of(workload, {**file, **typed, "workload-opt": of_workload})
    if not may_choose_rate and defaults.get("rate") == AUTO:
        del defaults["rate"]
    file["workload-opt"] = defaults.get("workload-opt", {}) | file["workload-opt"]
    asked = read_asked_run(workload, typed, defaults | file)

    options = asked.options
    if added_commits := may_mix_commits and "commit" not in asked.given and can_mix_commits(options):
        options = dataclasses.replace(options, commit=MIXED)
    added_nemeses: tuple[str, ...] = ()
    is_default = nemesis_is_default or "nemesis" not in asked.given
    if DEEP in options.nemesis or (ALL in options.nemesis and is_default):
        for feature in FEATURES:
            added = feature.added_faults(asked.options)
            added_nemeses += added.nemeses
            options = _suited_to(added, options, asked.given_to_workload)
    faults = choose_faults(options, added_nemeses)
    options = keeping_disks(options, faults)
    length: dict[str, Any] = {} if "time-limit" in asked.given else {"time_limit_s": default_limit_s(options, faults)}
    load = ChosenLoad(options.rate, options.concurrency, options.workload_options)
    if asked.has_auto_rate:
        load = choose_load(options, asked.given_to_workload, keeps_concurrency="concurrency" in asked.given)
    if RowOptions.read(options).drill and not {**file, **typed}.get("payments"):
        options = dataclasses.replace(options, may_lower_payments=True)
    return RunSpec(
        **vars(options) | faults._asdict() | load._asdict() | length,
        extends=asked.may_extend,
        accepted=asked.accepted,
        has_auto_rate=asked.has_auto_rate,
        named_limits=tuple(limits.split(",")) if options.docker and (limits := options.docker.small_limits) else (),
        added_commits=added_commits,
    )


def _suited_to(added: AddedFaults, options: RunOptions, given_to_workload: frozenset[str]) -> RunOptions:
    """Return the options with the values that go with a feature's added faults. What the user has set stays."""
    of_workload = {name: value for name, value in added.workload_defaults.items() if name not in given_to_workload}
    if given_to_workload.isdisjoint(added.workload_options):
        of_workload.update(added.workload_options)
    servers = options.docker
    if servers and not servers.tick_ms:
        servers = dataclasses.replace(servers, tick_ms=added.tick_ms)
    return dataclasses.replace(options, workload_options=options.workload_options | of_workload, docker=servers)
