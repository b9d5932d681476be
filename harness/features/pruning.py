"""Decides when the simulated cluster frees old versions and closed clients, so that a long run needs little memory.

A round is due after enough successful operations and enough time. It removes what was old in the round before. The
operations count because a client of the bank reads at the timestamps of its last eight successes, however old they are.
The time counts because an open operation needs its snapshot.
"""

from typing import Final

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.planned import LONG_RUN
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.services import collects_garbage

WORKLOADS: Final = ("append", "bank", "payments", "register", "rw-register")  # others may read far back
ROUND_OPS: Final = 20_000
ROUND_OPS_PER_THREAD: Final = 200
ROUND_NS: Final = 60 * SECOND


class Pruning(Feature):
    """Follows the operations of a simulated run, and prunes its cluster if the workload allows it."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.simulated and spec.workload in WORKLOADS and spec.operations is None

    def join(self) -> bool:
        self._pruner = facilities_of(self.run.cluster).pruner
        remembering = 0 if self.spec.payments else self.spec.concurrency  # no payment reads at an earlier timestamp
        self._round_ops = max(ROUND_OPS, ROUND_OPS_PER_THREAD * remembering)
        self._invoked = 0
        self._ok = 0  # since the last round
        self._due = ROUND_NS
        return True

    def observe(self, op: Op) -> None:
        if op.type == INVOKE:
            self._invoked += 1
        elif op.type == OK:
            self._ok += 1
            if self._ok >= self._round_ops and op.time >= self._due and self._round():
                self._ok = 0
                self._due = op.time + ROUND_NS

    def _round(self) -> bool:
        """Free old versions of the simulated cluster, and in a long run closed clients; return False to retry later."""
        pruner = self._pruner
        spec = self.spec
        is_long = self._invoked >= LONG_RUN and not spec.payments  # a run without epochs keeps its history
        if pruner is None:
            return True
        # A run that collects garbage needs no pruning, and a planted bug may read any version.
        prunes_versions = not collects_garbage(self.features) and (is_long or spec.bug is None)
        if prunes_versions and not pruner.prune_versions(round(spec.staleness_s * 1000)):
            return False
        if is_long:
            pruner.prune_clients()
        return True
