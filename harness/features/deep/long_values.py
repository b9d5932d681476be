"""``--value-size``: pads the values of the clients, and finds those that the cluster has lost or damaged."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.store.stored_values import NAME, failed_at_values, find_wrong_values
from quorumquake.cluster.api import Store
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.op import READBACK, SAFE_POINT, UNCONFIRMED_TS, Op
from quorumquake.harness.feature import Case, Feature
from quorumquake.harness.features.deep.padding import PaddedStore, Padding
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.registry import traits_of


class LongValues(Feature):
    """Pads the values."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(spec.padded_to)

    def refuse(self, workload: Workload) -> None:
        refuse_without_store(self.spec, "--value-size")

    def wrap_store(self, store: Store, handed: Callable[[], Any]) -> Store:
        return cast("Store", PaddedStore(store, Padding(self.spec.padded_to)))


class LostValues(Feature):
    """Adds the checker. A run without padding gets it, too, if a long value of its workload was lost."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(spec.padded_to) or spec.uses_library or spec.deep

    def checkers(self, checkers: list[Checker], case: Case) -> list[Checker]:
        if not self.spec.padded_to and not failed_at_values(case.history):
            return checkers
        return [*checkers, Invariant(NAME, partial(find_wrong_values, partial(self._may_be_collected, case.workload)))]

    def _may_be_collected(self, workload: Workload, history: History, op: Op) -> bool:
        if self.spec.deep:  # see ``safe_point``
            return False
        if {SAFE_POINT, UNCONFIRMED_TS} & (op.ext or {}).keys():  # see ``checkers.store.old_reads``
            return False
        if op.f == READBACK and not self.spec.cluster_choice.owned:  # older versions did not ask for the safe point
            return True
        return traits_of(workload).may_be_collected(history, op)


def refuse_without_store(spec: RunSpec, option: str) -> None:
    """Raise a UsageError if the clients of the run do not use TiKV themselves, as the option needs."""
    if spec.target:
        raise UsageError(f"{option} does not work with --target: the service has transactions of its own")
    if spec.uses_sql:
        raise UsageError(f"{option} is for TiKV, not for an SQL database: omit it")
