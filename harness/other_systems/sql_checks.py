"""What the check of a run on an SQL database adds, leaves out, and doubts."""

from collections.abc import Sequence

from quorumquake.checkers.client_library import CLIENT_ANOMALY
from quorumquake.checkers.kinds import LIST_APPEND, RW_REGISTER
from quorumquake.checkers.models import is_below
from quorumquake.checkers.store.snapshots import Snapshots
from quorumquake.cluster.sql.claims import REPEATABLE_READ, TIDB, level_claim, product_of
from quorumquake.cluster.sql.parameters import ignored_parameters
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import CheckContext, Checker, Workload
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.workloads.parts.registry import is_built_in, traits_of
lazy from quorumquake.checkers.txn.freshness import with_freshness


def tests_the_level(workload: Workload) -> bool:
    """Return whether a workload runs arbitrary transactions, and so tests the isolation level, not an application."""
    return traits_of(workload).kind in (LIST_APPEND, RW_REGISTER)


def has_tikv_transactions(server: str, level: str | None, reader: str) -> bool:
    """Return whether an SQL run uses TiDB at repeatable read, without a ``reader`` (a separate server for reads).

    Only then do its transactions have TiKV's modes and timestamp guarantees.
    """
    return product_of(server) == TIDB and level == REPEATABLE_READ and not reader


def level_checkers(spec: RunSpec, checkers: list[Checker], case: CheckCase) -> list[Checker]:
    """Add the check of fresh reads if the level promises them, and remove the checkers that lack their data."""
    if case.has_load and _needs_freshness(spec, case.context):
        checkers = with_freshness(checkers)
    # A checker without the data that it needs must not be listed as passed.
    has_timestamps = has_tikv_transactions(spec.server, spec.isolation, spec.reader)
    idle = {CLIENT_ANOMALY} if has_timestamps else {CLIENT_ANOMALY, Snapshots.name}
    return [checker for checker in checkers if checker.name not in idle]


def amend_results(spec: RunSpec, results: Results, case: CheckCase) -> Results:
    """Add the warnings, assumptions and doubts that follow from the level and the server."""
    if not case.has_load:
        return results
    verdicts = results.verdicts
    results.warnings += _missing_locks(spec, case.workload)
    verdicts[0].assumed = [*verdicts[0].assumed, *_unasked_locks(spec, case.workload)]
    if spec.reader:
        verdicts.append(reader_verdict(case.history))
    if level_claim(spec.server, spec.isolation).assumed:
        results.warnings.append(f"this is {spec.server}; no source says what it guarantees, so its claim is assumed")
        _doubt(spec.server, "" if case.context.models else case.context.claim, verdicts)
    results.warnings += ignored_parameters(spec.cluster, spec.reader)
    return results


def _needs_freshness(spec: RunSpec, context: CheckContext) -> bool:
    """Return whether stale reads break the promise of the run, although its claim permits them.

    They do if a source says that each statement sees all that was acknowledged before it. Stronger claims forbid
    them themselves. Read uncommitted does not promise fresh reads, nor do weaker models that the user asks for.
    """
    sees_all = not spec.reader and not level_claim(spec.server, spec.isolation).assumed
    return context.claim == "strong-read-committed" and sees_all and is_below(context.claim, context.asked)


def _doubt(server: str, claim: str, verdicts: Sequence[Verdict]) -> None:
    """Turn each verdict that breaks ``claim`` from invalid to unknown, because the server never promised it."""
    for verdict in verdicts:
        if verdict.valid is False and verdict.models.get(claim) is False:
            verdict.valid = "unknown"
            verdict.note = f"no source says that {server} guarantees {claim}; to require it, add --model {claim}"


def _missing_locks(spec: RunSpec, workload: Workload) -> list[str]:
    """Return a warning if the workload is an application that does not lock although its level requires it."""
    if tests_the_level(workload) or spec.locks == "pessimistic":
        return []
    if not level_claim(spec.server, spec.isolation).needs_locks:
        return []
    permits = f"{spec.isolation} of {spec.server} permits lost updates unless all transactions lock what they read"
    return [f"{permits}: an anomaly here shows a mistake of the application, not a defect of the database"]


def _unasked_locks(spec: RunSpec, workload: Workload) -> list[str]:
    """Return a list with one caveat if a release before 0.7.0 added FOR UPDATE to a user's workload.

    These locks may hide the race that the workload tests. A workload that usually locks gets no caveat.
    """
    if not spec.added_locks or is_built_in(workload) or traits_of(workload).usual_locks == "pessimistic":
        return []
    return ["FOR UPDATE was added to the workload's reads, which hides races (--locks optimistic turns it off)"]


def reader_verdict(history: History) -> Verdict:
    """Return a valid verdict if a read from the replica (``--reader``) saw a write, else an unknown one.

    A replica that lags too far to show anything must not make a run valid.
    """
    for op in history.ops(OK_CODE):
        if op.ext and op.ext.get("read_from") == "follower" and any(value for _, _, value in op.value):
            return Verdict("replicas", valid=True)
    return Verdict(
        "replicas", "unknown", note="no read from --reader saw a write: it is too far behind for this --time-limit"
    )
