"""Chooses the nemeses of a run, and fits them to its cluster and its length."""

import dataclasses
from collections.abc import Sequence

import msgspec

from quorumquake.cluster.api import RELAY_RAFT, Capability, Cluster
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.harness.config.capabilities.rules import RuleOptions
from quorumquake.harness.config.fault_choice import MINUS, FaultChoice
from quorumquake.harness.config.options import RUN, RunOptions
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import OUTAGE, needs_disks, nemesis_row
from quorumquake.harness.run.clusters import offer_of, timers_for
from quorumquake.nemesis.clock_faults import StaleLease
from quorumquake.nemesis.outage_schedule import cycle_s
from quorumquake.nemesis.registry import (
    ALL,
    DEEP,
    NEMESES,
    NemesisOption,
    Selection,
    expand,
    names_of,
    select,
    why_unavailable,
)
from quorumquake.nemesis.schedule import (
    ALWAYS_KEPT,
    ELECTION_NS,
    OPENING,
    QUICK_ELECTION_NS,
    choose_left_out,
    roomy_limit_ns,
)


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
    are_used = any(kind.disk for name in choice.nemesis for kind in nemesis_row(name).kinds)
    if options.docker is None or not giving or not are_used:
        return options
    if why_unavailable(giving[0], *offer_of(options, prepared_for=giving)):
        return options
    return dataclasses.replace(options, docker=dataclasses.replace(options.docker, disks=True))


def fit_faults(
    options: RunOptions, choice: FaultChoice, cluster: Cluster, *, quick_elections: bool
) -> tuple[FaultChoice, Selection]:
    """Return the chosen nemeses for which a run has time, and the kinds of their faults that its cluster supports.

    Raises:
        UsageError: an option needs a nemesis that the run lacks.
        EnvironmentFailure: the cluster supports no fault of one of the nemeses.
    """
    if options.lease_step_s != RUN["lease-step"].off and StaleLease.kind not in choice.nemesis:
        raise UsageError(f"--lease-step needs --nemesis {StaleLease.kind}")
    capabilities = cluster.capabilities()
    if RuleOptions.read(options).record_messages:
        require_relay(capabilities.get(RELAY_RAFT))
    _refuse_conflicts(options, choice)
    # With ``all``, the selection says what the cluster lacks, although the run does not have all that it supports.
    selection = select([*choice.nemesis, ALL] if choice.removed else choice.nemesis, capabilities, cluster.nodes)
    unwanted = {kind for name in choice.removed for kind in NEMESES[name].kinds}
    skipped = {what: reason for what, reason in selection.skipped.items() if what.split()[0] not in unwanted}
    for name in choice.wanted_additions:
        if name not in (*choice.nemesis, *choice.left_out):
            skipped[name] = why_unavailable(name, capabilities, cluster.nodes, _replicas(options))
    choice = _within_time_limit(choice, options, quick_elections=quick_elections)
    kinds = selection.kinds
    if choice.left_out or choice.removed:
        kinds = tuple(kind for kind in kinds if names_of([kind])[0] in choice.nemesis)
    return choice, msgspec.structs.replace(selection, kinds=kinds, skipped=skipped)


def _within_time_limit(choice: FaultChoice, options: RunOptions, *, quick_elections: bool) -> FaultChoice:
    """Leave out the expendable nemeses for which the run has no time. A stored run or a scenario keeps its choice."""
    if not choice.unnamed or choice.left_out or options.faults is not None:
        return choice
    others = [name for name in choice.nemesis if name != OUTAGE]
    taken_s = needed_limit_s(options, [OUTAGE]) if OUTAGE in choice.nemesis else 0
    left_out = choose_left_out(
        [name for name in others if name not in choice.added or _is_disruptive(name)],
        [name for name in choice.unnamed if not (choice.has_opening and name in ALWAYS_KEPT)],
        Streams(options.seed)("left out"),
        limit_ns=options.time_limit_ns - round(taken_s * SECOND),
        election_ns=QUICK_ELECTION_NS if quick_elections else ELECTION_NS,
        preferred=names_of(opening_of(choice)),
    )
    kept = tuple(name for name in choice.nemesis if name not in left_out)
    return choice._replace(nemesis=kept, left_out=left_out, unnamed=choice.unnamed if left_out else ())


def opening_of(choice: FaultChoice) -> tuple[str, ...]:
    """Return the kinds of faults with which the schedule begins."""
    return OPENING if choice.has_opening else ()


def default_limit_s(options: RunOptions, choice: FaultChoice) -> float:
    """Return the time limit if the user gives none: room for an outage, or for the opening and the named nemeses."""
    if cycle := needed_limit_s(options, choice.nemesis):
        return cycle
    if not choice.has_opening:
        return options.time_limit_s
    wanted = {*names_of(OPENING), *(choice.named or ())}.intersection(choice.nemesis)
    return max(options.time_limit_s, roomy_limit_ns(wanted) / SECOND)


def needed_limit_s(options: RunOptions, nemeses: Sequence[str]) -> float:
    """Return the length of one cycle if these nemeses have an outage, and otherwise 0."""
    if OUTAGE not in nemeses or not (options.docker or options.simulated):
        return 0.0
    return float(cycle_s(timers_for(options), len(nemeses) - 1))


def require_relay(relay: Capability | None) -> None:
    """Raise an error unless the cluster can have the relay for Raft messages."""
    if relay is None:
        raise UsageError("--record-messages needs --cluster docker, which creates the stores for this run")
    if not relay.available:
        raise UsageError(f"--record-messages does not work here: {relay.reason}")


def _refuse_conflicts(options: RunOptions, choice: FaultChoice) -> None:
    """Raise a UsageError if the run has a nemesis or an option that the row of one of its nemeses rules out."""
    given = {"--record-messages": RuleOptions.read(options).record_messages, "--upgrade-to": len(options.releases) > 1}
    for name in choice.nemesis:
        for other, reason in nemesis_row(name).rules_out.items():
            if other in choice.nemesis or given.get(other):
                remedy = f"add {MINUS}{other} to --nemesis" if other in choice.added else "omit one of them"
                raise UsageError(f"{name} does not work with {other}, {reason}: {remedy}")
