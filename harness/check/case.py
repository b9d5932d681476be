"""Judges the history of a run: takes the checkers of the workload and those of the run, and merges their verdicts."""

from __future__ import annotations

import functools
import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ParamSpec

import msgspec

from quorumquake.checkers.client_blame import CLIENT_ANOMALY, CLIENT_CHECKERS, blame_client, note_origin
from quorumquake.checkers.coverage import Coverage
from quorumquake.checkers.dropped_writes import DroppedWrites
from quorumquake.checkers.false_failures import FalseFailures
from quorumquake.checkers.incidents.diagnosis import with_incidents
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.known import accept
from quorumquake.checkers.old_reads import count_dropped, dropped_warnings
from quorumquake.checkers.older_histories import missing_checks
from quorumquake.checkers.server_exits import ServerExits
from quorumquake.checkers.snapshots import Snapshots
from quorumquake.checkers.stuck_locks import StuckLocks
from quorumquake.harness.check.claims import (
    claim_of,
    deployment_warnings,
    doubt_assumed,
    has_tikv_transactions,
    judge_replicas,
    missing_locks,
    needs_freshness,
    unasked_locks,
)
from quorumquake.harness.check.files import Report, accepting, ignore, merged, names_of, require_whole, run_checkers
from quorumquake.harness.check.stored_run import read_description
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import unknown_name
from quorumquake.harness.core.interfaces import CheckContext, Checker, Workload
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.replaced import replaces, warn_replaced
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.features.upgrade.checker import Upgraded
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.judge_depth import depth_warnings, required_modes, value_checkers
from quorumquake.harness.run.plan import make_spec
from quorumquake.nemesis.registry import NEMESES, beyond_assumptions
from quorumquake.workloads.parts.registry import make_workload

P = ParamSpec("P")


def diagnose_run(
    results: Results, history: History, spec: RunSpec, report: Report = ignore, *, folder: RunFolder | None = None
) -> Results:
    """Add the incidents to the results of ``judge``, which leaves them out because searches call it often."""
    if results.valid is not False:
        return results
    report(results)  # the verdict stands if the check is stopped now
    kind = getattr(make_workload(spec.workload, spec.workload_options, "check"), "kind", None)
    return with_incidents(results, history, kind.name if kind else "", folder and read_description(folder))


def _takes_names(judge: Callable[P, Results]) -> Callable[P, Results]:
    """Let ``judge`` also take the name of a workload and its options instead of a spec, as in the first release."""

    @functools.wraps(judge)
    def call(history: History, *names: Any, **others: Any) -> Any:
        names = (*names, *(others.pop(name) for name in ("workload", "options") if name in others))
        if names and isinstance(names[0], str):
            warn_replaced("judge(history, workload, options)", "judge(history, spec)")
            asked = {"nemesis": others.pop("nemeses", ()), "client_anomalies": others.pop("client_anomalies", None)}
            if others.pop("simulated", True):
                del asked["client_anomalies"]  # it has no effect there
            else:
                asked["cluster"] = "docker"
            names = (make_spec(*names, **asked),)
        return judge(history, *names, **others)  # pyright: ignore[reportCallIssue]

    return call


@replaces(tell="report")
@_takes_names
def judge(
    history: History,
    spec: RunSpec,
    *,
    interrupted: bool = False,
    models: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    exits: Sequence[ServerExit] | None = None,
    known: Sequence[KnownAnomaly] = (),
    is_part: bool = False,
) -> Results:
    """Judge the history of a run.

    Args:
        history: loaded with the encoder of the workload.
        spec: the spec of the run.
        interrupted: whether the user stopped the run.
        models: the consistency models that decide whether the run is valid. Empty: those of the spec, or its claim.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives intermediate results, which count if the check does not finish.
        exits: the servers that ended by themselves; None if nothing is known about them.
        known: the anomalies that are accepted.
        is_part: it is an epoch or the beginning of a run, so it need not show enough by itself.

    Raises:
        UsageError: the history is malformed, or the spec has unknown names.
    """
    workload = make_workload(spec.workload, spec.workload_options, "check")
    models = models or spec.model or ()
    require_whole(history)
    checkers = [*_checkers_of(spec, workload, models), *value_checkers(spec, workload, history)]
    checkers = [each for each in checkers if not (is_part and each.name == Coverage.name)]
    context = CheckContext(
        spec.workload_options,
        claim_of(spec, workload),
        tuple(models),
        deadline,
        client=spec.client,
        client_anomalies=spec.client_anomalies,
        known=names_of(known),
    )
    report = accepting(known, report)
    about = Results(
        cluster=spec.cluster,
        workload=spec.workload,
        claim=context.claim,
        asked=list(context.asked),
        interrupted=interrupted,
        exceeds_assumptions=any(beyond_assumptions(f.removeprefix("start-")) for f in history.f_names),
        warnings=[*history.warnings, *missing_checks(history, checkers), *missing_locks(spec, workload)],
        left_out=list(spec.left_out) or msgspec.UNSET,
    )
    verdicts = run_checkers(checkers, history, context, about, report)
    about.warnings += [] if is_part else depth_warnings(spec, history)
    if spec.uses_library:
        count_dropped(history, verdicts)
        about.warnings += [] if is_part else dropped_warnings(verdicts)
    if spec.uses_library and blame_client(context)[1]:
        note_origin(verdicts)
    elif spec.uses_library:
        errors = FalseFailures(history, is_bank=getattr(workload, "kind", None) is BANK)
        verdicts += run_checkers([errors], history, context, about, ignore) if errors.denials else []
    if spec.uses_sql:
        about.warnings += deployment_warnings(spec)
        verdicts[0].assumed = [*verdicts[0].assumed, *unasked_locks(spec, workload)]
        verdicts += [judge_replicas(history)] if spec.reader else []
        doubt_assumed(spec, "" if models else context.claim, verdicts)
    if exits is not None:  # apart from the others: dropped writes do not excuse a crash
        verdicts += run_checkers([ServerExits(exits)], history, context, about, ignore)
    for verdict in verdicts:
        if verdict.valid is True and verdict.checker not in CLIENT_CHECKERS:
            verdict.anomalies, verdict.counts = [], {}  # the claim allows them, for example write skew
    if undecided := set(models).difference(*(verdict.models for verdict in verdicts)):
        note = f"no checker of the workload {spec.workload} decides {listed(sorted(undecided))}"
        verdicts.append(Verdict("models", "unknown", note=note))
    return accept(merged(about, verdicts, history), known)


def coverage_of(spec: RunSpec, workload: Workload, minimums: Mapping[str, int]) -> Coverage:
    """Return the checker that decides whether the run has shown enough."""
    for name in spec.nemesis:
        if name not in NEMESES:
            raise unknown_name("nemesis", name, NEMESES)
    faults = {name: NEMESES[name].kinds for name in spec.nemesis}
    if spec.operations is None:
        modes = (*getattr(workload, "own_modes", ()), *required_modes(spec))
        overlap = "" if not spec.needs_overlap else "transactions" if spec.uses_sql else "operations"
        limit_ns = spec.time_limit_ns
        return Coverage(
            **minimums, faults=faults, modes=modes, limit_ns=limit_ns, overlap=overlap, counts_modes=spec.deep
        )
    # The author of the scenario decides how many operations are enough.
    return Coverage(main=0, faults=faults, counts_modes=spec.deep)


def _checkers_of(spec: RunSpec, workload: Workload, models: Sequence[str]) -> list[Checker]:
    """Return the checkers of the workload, and those of the run."""
    checkers = [*workload.checkers(), coverage_of(spec, workload, workload.MINIMUMS)]
    if spec.upgrade_to and spec.docker:
        nodes = spec.docker.pd + spec.docker.kv
        checkers.append(Upgraded(spec.docker.version, spec.upgrade_to, nodes, spec.concurrency))
    if spec.uses_sql and needs_freshness(spec, workload, models):
        from quorumquake.checkers.txn.freshness import with_freshness  # noqa: PLC0415 (slow to import)

        checkers = with_freshness(checkers)
    if spec.uses_sql:  # a checker without the data that it needs must not be listed as passed
        idle = {CLIENT_ANOMALY} if has_tikv_transactions(spec) else {CLIENT_ANOMALY, Snapshots.name}
        return [each for each in checkers if each.name not in idle]
    if not spec.uses_library:
        return checkers
    # The checkers of the bank take into account themselves which writes tikv-client has dropped.
    own = any(each.name == CLIENT_ANOMALY for each in checkers)
    return [*([] if own else [DroppedWrites()]), *checkers, StuckLocks()]
