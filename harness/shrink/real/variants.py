"""Makes the scenarios for the variants of a real run. Each of them runs on a new cluster in Docker."""

import dataclasses
from collections.abc import Collection, Mapping
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.given_options import DEFAULT_KEYSPACE, with_typed
from quorumquake.harness.config.option_types import MIXED, NONE
from quorumquake.harness.config.options import CLIENT, OWN_PROGRAM, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import StreamsChecks
from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.features.catalogue import recorded_checks
from quorumquake.harness.history.fault_table import TABLE, needs_disks
from quorumquake.harness.run.clusters import offer_of
from quorumquake.harness.run.fault_planning import make_schedule, topology_of
from quorumquake.harness.run.plan import Plan, plan_run, spec_of
from quorumquake.harness.run.scenario import Scenario, scenario_of
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.shrink.real.causes import FEW_KINDS
from quorumquake.harness.shrink.real.search import OptionValue, Variant
from quorumquake.harness.system.version_numbers import parse_version
from quorumquake.nemesis.clock_faults import StaleLease
from quorumquake.nemesis.registry import Selection, is_own, names_of, select, why_unavailable
from quorumquake.nemesis.schedule import Schedule, thinned
from quorumquake.nemesis.steps import without_orphans
from quorumquake.reports.shrink.result import PROGRAM
from quorumquake.reports.words.run_facts import store_versions
from quorumquake.workloads.parts.registry import make_workload

# Only these options of a run, and the switches of its checks, reach its repeats. None of them can name a user's
# cluster, its hosts or its certificates.
_INHERITED: Final = (
    *("seed", "concurrency", "rate", "workload-opt", "nemesis-interval", "lease-step", "upgrade-to"),
    *("locks", "commit", "read-from", "staleness", "value-size", "deep", "vary-settings", "api-version"),
    *("model", "readback", "client-anomalies", "zones", "round-trips", "client-zone", "preload", "two-sites"),
    *CLIENT,  # a stored run has only placeholders for commands
    *OWN_PROGRAM,
)
# The modes of transactions that ``mixed`` stands for, the plainest first.
_MODES: Final = frozendict({
    "commit": ("two-phase", "async", "one-phase"),
    "read-from": ("leader", "follower", "stale"),
    "locks": ("optimistic", "pessimistic"),
})
_WITHOUT_SETTING: Final = frozendict({
    "vary-settings": False,
    "small-limits": "",
    "kv-config": "",
    "pd-config": "",
    "set": (),
    "value-size": NONE,
    "change-feed": False,
    "deep": False,
})
# The kinds that need disks, although their nemesis alone gives the nodes none.
_NEED_DISKS: Final = {kind.name for row in TABLE if not needs_disks(row.name) for kind in row.kinds if kind.disk}


def options_in_docker(spec: RunSpec, description: Any, typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that repeat a run on a new cluster in Docker, and stop it at its first anomaly if possible.

    Args:
        spec: the spec of the run.
        description: what ``spec.json`` says of its cluster.
        typed: the options of the servers and of the client that the user gave to ``shrink``.

    Raises:
        UsageError: the run does not say which release to start.
    """
    switches = [check.switch for check in recorded_checks() if check.switch]
    options = {name: getattr(spec, RUN[name].field) for name in (*_INHERITED, *switches)}
    if spec.docker:
        options |= {name: getattr(spec.docker, option.field) for name, option in SERVERS.items()}
    else:
        options |= _servers_like(description, is_ours=spec.cluster_choice.owned)
    if spec.keyspace:
        options["keyspace"] = spec.keyspace if spec.docker else DEFAULT_KEYSPACE
    workload = make_workload(spec.workload, spec.workload_options, "check")
    options |= {"cluster": NEW_IN_DOCKER, "fail-fast": isinstance(workload, StreamsChecks) and not spec.model}
    options = with_typed({name: value for name, value in options.items() if value not in (None, "")}, typed)
    if "version" not in options:
        raise UsageError("the stores of this run had no common release: name the one for Docker with --version")
    return options


def _servers_like(description: Any, *, is_ours: bool) -> dict[str, Any]:
    """Return the options for servers like those of a running cluster. Of a user's cluster, only the release counts."""
    match description:
        case {"images": {"pd": str(pd), "kv": str(kv)}, "stores": dict(stores)} if is_ours:
            kv_image, _, version = kv.rpartition(":")
            return {"pd-image": pd.rpartition(":")[0], "kv-image": kv_image, "version": version, "kv": len(stores)}
        case {"stores": stores}:
            versions = set(store_versions(stores))
            version = parse_version(versions.pop()) if len(versions) == 1 else None
            if version is None or version.suffix or not version.has_patch:
                return {}
            return {"version": "v{}.{}.{}".format(*version.numbers)}
        case _:
            return {}


def simpler_values(options: Mapping[str, Any]) -> list[OptionValue]:
    """Return the values that would simplify these options: the plainest modes, fewer settings, then other modes."""
    plainest = {name: modes[0] for name, modes in _MODES.items()} | _WITHOUT_SETTING
    values = [(name, value) for name, value in plainest.items() if options.get(name, value) != value]
    return values + [(name, mode) for name, modes in _MODES.items() if options.get(name) == MIXED for mode in modes[1:]]


def keeps_times(spec: RunSpec) -> bool:
    """Return whether the repeats of a run keep its length and the times of its faults, because a scenario set them."""
    return spec.faults is not None and spec.docker is not None


class VariantScenarios:
    """Makes scenarios from a stored run and from the result of ``options_in_docker``. It asks the Docker engine."""

    def __init__(self, original: RunSpec, options: Mapping[str, Any]) -> None:
        self._original = original
        self._options = options

    def possible_kinds(self, kinds: Collection[str]) -> list[str]:
        """Return those kinds of faults that a cluster in Docker can have here. That excludes the user's own faults."""
        names = names_of(kind for kind in kinds if not is_own(kind))
        offer = offer_of(self._spec_of(Variant(frozenset(kinds) & _NEED_DISKS)), prepared_for=names)
        available = [name for name in names if not why_unavailable(name, offer.capabilities, offer.nodes)]
        return [kind for kind in select(available, offer.capabilities, offer.nodes).kinds if kind in kinds]

    def scenario(self, variant: Variant) -> Scenario:
        """Return the scenario of a variant. Raises UsageError if its options do not fit together."""
        original = self._original
        spec = dataclasses.replace(self._spec_of(variant), operations=original.operations, rates=original.rates)
        if keeps_times(original):
            faults = without_orphans(fault for fault in original.faults or () if fault.kind in variant.kinds)
            timing = {name: getattr(original, name) for name in ("keeps_times", "keeps_targets", "ends_with_faults")}
            plan = plan_run(dataclasses.replace(spec, faults=faults, **timing))
            return scenario_of(plan.spec, plan.schedule)
        plan = plan_run(spec)
        return scenario_of(plan.spec, plan.schedule if spec.workload == STORM else _schedule_with(variant.kinds, plan))

    def _spec_of(self, variant: Variant) -> RunSpec:
        options = {**self._options, **dict(variant.changes), "nemesis": names_of(variant.kinds)}
        if program := options.pop(PROGRAM, ""):
            options["workload-opt"] = {**options["workload-opt"], PROGRAM: program}
        if variant.kinds & _NEED_DISKS:
            options["disks"] = True
        if StaleLease.kind not in variant.kinds:
            del options["lease-step"]
        spec = spec_of(self._original.workload, options, {})
        return dataclasses.replace(spec, added_commits=self._original.added_commits and spec.commit == MIXED)


def _schedule_with(kinds: Collection[str], plan: Plan) -> Schedule:
    """Draw a schedule with only these kinds of faults. They take the time of the others, and so come more often."""
    spec = plan.spec
    selection = Selection(tuple(kind for kind in plan.selection.kinds if kind in kinds), plan.selection.aspects)
    topology = topology_of(spec, plan.cluster, plan.workload, selection)
    schedule = make_schedule(spec, FaultChoice(spec.nemesis, None), selection, topology, features_of(spec))
    if len(kinds) <= FEW_KINDS:
        return schedule
    # Many kinds at their full rate would let no client succeed.
    fewer = thinned(schedule, Streams(spec.seed)("thinned")).faults
    remaining = {fault.kind for fault in fewer}
    return Schedule.of(
        [*fewer, *(fault for fault in schedule.faults if fault.kind not in remaining)], schedule.limit_ns
    )
