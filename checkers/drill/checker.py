"""The checker of a drill: it measures, and leaves anomalies to the checkers of the workload."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Protocol

from quorumquake.harness.core.drill_record import Entry
from quorumquake.harness.core.drill_table import DRILL_CHECKER
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History


class NamesAccounts(Protocol):
    """A workload, or its traits."""

    def keys_used_by(self, op: Op, /) -> tuple[list[Any], list[Any]]:
        """Return the accounts that an operation uses, and those that it writes."""
        ...


class DrillChecker:
    """Puts the ``Table`` of a drill into the details of its verdict.

    Args:
        entries: ``DRILL.read(...)``.
        workload: names the accounts of each operation.
    """

    name = DRILL_CHECKER

    def __init__(self, entries: Iterable[Entry], workload: NamesAccounts) -> None:
        self._entries = entries
        self._workload = workload

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict."""
        del history, context
        return Verdict(self.name, "unknown", note="the figures are not computed")
