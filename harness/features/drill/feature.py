"""``--drill``: plans the failures, lets the nemesis carry them out one by one, and has them measured."""

from __future__ import annotations

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.drill_record import DRILL
from quorumquake.harness.recorded_check import RecordedCheck


class Drill(RecordedCheck):
    """Replaces the faults of the main phase by the rows of a drill."""

    record = DRILL

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(spec.drill)
