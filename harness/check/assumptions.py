"""Finds the moment from which TiKV owes a run no rule and no clean-up."""

import math

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.disasters import DISASTER, DISASTERS
from quorumquake.nemesis.registry import beyond_assumptions


def first_excess_ns(history: History, drill: tuple[str, ...] | None) -> float:
    """Return when the first fault began that TiKV need not survive; infinity if there was none.

    A disaster of the run's ``drill`` counts if only a forced recovery ends it, because that overrides Raft.
    """
    is_forced = any(DISASTERS[name].is_final for name in drill or () if name in DISASTERS)
    beyond = (
        each for each in faults_of(history) if beyond_assumptions(each.kind) or (is_forced and each.kind == DISASTER)
    )
    return min((each.start_ns for each in beyond), default=math.inf)
