"""Adapts a run to an SQL database: its level, its locks, and the model that it must satisfy."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from quorumquake.checkers.kinds import LIST_APPEND, RW_REGISTER
from quorumquake.checkers.models import is_below
from quorumquake.cluster.sql.claims import REPEATABLE_READ, WITH_LOCKS, level_claim, with_lag
from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.parameters import ignored_parameters
from quorumquake.cluster.sql.store import NO_TIMESTAMPS, Session, dialect_of
from quorumquake.harness.config.database_url import DatabaseUrl
from quorumquake.harness.config.options import RUN, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.registry import is_built_in, judges_only_timestamps


def for_database(spec: RunSpec, workload: Workload) -> RunSpec:
    """Ask the database what it is, and complete the spec: the server, the level, and locks if the level needs them.

    Raises:
        EnvironmentFailure: the database does not answer.
        UsageError: it cannot do what the run asks for.
    """
    if judges_only_timestamps(workload):
        raise UsageError(f"the workload {spec.workload} has neither `kind` nor `checkers`, so {NO_TIMESTAMPS}")
    if spec.reader and not _tests_the_level(workload):
        raise UsageError(f"--reader is for append and rw-register: {spec.workload} must read its own writes")
    if spec.reader and DatabaseUrl.parse(spec.reader).protocol != DatabaseUrl.parse(spec.cluster).protocol:
        raise UsageError("--reader must be the same kind of database as --cluster")
    server, default_level = identify(spec.cluster)
    claim = level_claim(server, spec.isolation or default_level)
    spec = dataclasses.replace(spec, server=server, isolation=claim.level)
    if not has_tikv_transactions(spec):
        for option in (RUN["commit"], RUN["read-from"], RUN["staleness"]):
            if getattr(spec, option.field) != option.off:
                raise UsageError(
                    f"--{option.name} needs TiKV, or TiDB at {REPEATABLE_READ}; this is {server} at {claim.level}"
                )
    must_lock = claim.needs_locks and getattr(workload, "has_transactions", False)
    return dataclasses.replace(spec, locks="pessimistic", added_locks=True) if must_lock and not spec.locks else spec


def has_tikv_transactions(spec: RunSpec) -> bool:
    """Return whether the transactions of an SQL run have the modes of TiKV, and keep what its timestamps promise."""
    return dialect_of(spec.server).has_timestamps and spec.isolation == REPEATABLE_READ and not spec.reader


def session_of(spec: RunSpec) -> Session:
    """Return how the clients of a run use its database. Before ``for_database``, only the URL is known."""
    needs_locks = bool(spec.server) and level_claim(spec.server, spec.isolation).needs_locks
    return Session(
        spec.cluster, spec.server, spec.isolation or "", needs_locks and spec.locks == "pessimistic", spec.reader
    )


def claim_of(spec: RunSpec, workload: Workload) -> str:
    """Return the model that a run must satisfy, on any cluster."""
    if not spec.uses_sql or not _tests_the_level(workload):
        return workload.claim
    model = WITH_LOCKS if spec.locks == "pessimistic" else level_claim(spec.server, spec.isolation).model
    return with_lag(model, spec.server) if spec.reader else model


def sees_all_commits(spec: RunSpec) -> bool:
    """Return whether a source says that each statement of an SQL run sees all that was acknowledged before it."""
    return not spec.reader and not level_claim(spec.server, spec.isolation).assumed


def needs_freshness(spec: RunSpec, workload: Workload, models: Sequence[str]) -> bool:
    """Return whether stale reads break the promise of an SQL run, although its claim permits them.

    Stronger claims forbid them themselves. Read uncommitted does not promise fresh reads, nor do weaker ``models``.
    """
    claim = claim_of(spec, workload)
    return claim == "strong-read-committed" and sees_all_commits(spec) and is_below(claim, models or [claim])


def doubt_assumed(spec: RunSpec, claim: str, verdicts: Sequence[Verdict]) -> None:
    """Make the breach of a claim unknown if no source has that claim. What held and what broke stays."""
    if not level_claim(spec.server, spec.isolation).assumed:
        return
    for verdict in verdicts:
        if verdict.valid is False and verdict.models.get(claim) is False:
            verdict.valid = "unknown"
            verdict.note = f"no source says that {spec.server} promises {claim}; to require it, add --model {claim}"


def deployment_warnings(spec: RunSpec) -> list[str]:
    """Return what the reader of a verdict must know about the server and its URLs."""
    is_assumed = level_claim(spec.server, spec.isolation).assumed
    assumed = [f"this is {spec.server}; no source says what it promises, so its claim is assumed"] if is_assumed else []
    return assumed + ignored_parameters(spec.cluster, spec.reader)


def judge_replicas(history: History) -> Verdict:
    """Return whether the reads from ``--reader`` have shown anything. Lag alone must not make a run valid."""
    for op in history.ops(OK_CODE):
        if op.ext and op.ext.get("read_from") == "follower" and any(value for _, _, value in op.value):
            return Verdict("replicas", valid=True)
    return Verdict(
        "replicas", "unknown", note="no read from --reader saw a write: it is too far behind for this --time-limit"
    )


def missing_locks(spec: RunSpec, workload: Workload) -> list[str]:
    """Return a warning if the workload is an application that does not lock although its level requires it."""
    if not spec.uses_sql or _tests_the_level(workload) or spec.locks == "pessimistic":
        return []
    if not level_claim(spec.server, spec.isolation).needs_locks:
        return []
    permits = f"{spec.isolation} of {spec.server} permits lost updates unless all transactions lock what they read"
    return [f"{permits}: an anomaly here shows a mistake of the application, not a defect of the database"]


def unasked_locks(spec: RunSpec, workload: Workload) -> list[str]:
    """Return a phrase for the headline if a user's workload got locks that may hide the race that it tests."""
    if not spec.added_locks or is_built_in(workload) or getattr(workload, "usual_locks", "") == "pessimistic":
        return []
    return ["FOR UPDATE was added to the workload's reads, which hides races (--locks optimistic turns it off)"]


def _tests_the_level(workload: Workload) -> bool:
    """Return whether its transactions are arbitrary. Other workloads are applications with promises of their own."""
    return getattr(workload, "kind", None) in (LIST_APPEND, RW_REGISTER)
