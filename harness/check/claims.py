"""The model that a run must satisfy: the claim of its workload, or what the level of its SQL database promises."""

from __future__ import annotations

from quorumquake.checkers.kinds import LIST_APPEND, RW_REGISTER
from quorumquake.cluster.sql.claims import REPEATABLE_READ, TIDB, WITH_LOCKS, level_claim, product_of, with_lag
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Workload
from quorumquake.workloads.parts.registry import traits_of


def has_tikv_transactions(spec: RunSpec) -> bool:
    """Return whether the transactions of an SQL run have the modes of TiKV, and keep what its timestamps promise."""
    return product_of(spec.server) == TIDB and spec.isolation == REPEATABLE_READ and not spec.reader


def claim_of(spec: RunSpec, workload: Workload) -> str:
    """Return the model that a run must satisfy, on any cluster."""
    if not spec.uses_sql or not tests_the_level(workload):
        return workload.claim
    model = WITH_LOCKS if spec.locks == "pessimistic" else level_claim(spec.server, spec.isolation).model
    return with_lag(model, spec.server) if spec.reader else model


def tests_the_level(workload: Workload) -> bool:
    """Return whether its transactions are arbitrary. Other workloads are applications with promises of their own."""
    return traits_of(workload).kind in (LIST_APPEND, RW_REGISTER)
