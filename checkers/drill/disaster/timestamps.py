"""Compares the first timestamp of a rebuilt PD with the timestamps that the lost PD had given out."""

from typing import Final, NamedTuple

from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.harness.core.time import LOGICAL_BITS, SECOND
from quorumquake.harness.history.history import History

# PD saves a limit for its timestamps every 3 s, and the second site may lack the last limit from before the cut.
_UNREPLICATED_NS: Final = 5 * SECOND


class Timestamps(NamedTuple):
    """The first timestamp after the recovery, and the highest earlier ones.

    Attributes:
        replicated: the highest earlier timestamp that the second site must have known.
        highest: the highest timestamp that a client used before the disaster.
        clock_ms: the clock of the new PD at its first timestamp.
    """

    first: int
    replicated: int
    highest: int
    clock_ms: int

    @property
    def went_back(self) -> bool:
        """Whether PD has broken its promise."""
        return self.first <= self.replicated

    def remarks(self) -> list[str]:
        """Return a sentence if timestamps were reused within the promise, or if the run could not test them."""
        if self.went_back:
            return []
        if self.first <= self.highest:
            ahead_s = ((self.highest - self.first) >> LOGICAL_BITS) / 1000
            return [
                f"The new PD began {ahead_s:.1f} s below the last timestamp of the lost site, which it could not know."
            ]
        if self.replicated >> LOGICAL_BITS <= self.clock_ms:
            return ["Timestamps did not go back, but that was no test: the lost PD's clock was not far enough ahead."]
        return []


def timestamps_of(history: History, record: DrillRecord) -> Timestamps | None:
    """Return the timestamps; None unless PD was rebuilt."""
    recovered, struck = record.recovered, record.struck
    if recovered is None or struck is None or not recovered.first_ts:
        return None
    first_cut = min((change.since for change in record.links if change.link == "cut"), default=struck.time)
    read_ts = history.fields["ts"]  # the commit timestamp of an async commit need not come from PD

    def highest_before(time: int) -> int:
        return int(read_ts[history.time < time].max(initial=0))

    replicated = highest_before(first_cut - _UNREPLICATED_NS)
    return Timestamps(recovered.first_ts, replicated, highest_before(struck.time), recovered.clock_ms)
