"""The changes of leaders during a run, as ``leaders.jsonl`` has them. No verdict depends on them."""

from collections.abc import Mapping
from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.core.time import SECOND

EVERY_NS: Final = SECOND


class LeaderChange(msgspec.Struct, frozen=True):
    """A line of ``leaders.jsonl``: the leader differs from the one that was observed a second before.

    Attributes:
        time: when this was observed, in nanoseconds since the start of the run.
        what: ``pd`` or ``region ID``.
        node: the new leader; None if there is none.
    """

    time: int
    what: str
    node: str | None


LEADERS: Final = Record[LeaderChange]("leaders.jsonl", LeaderChange)


def changes(before: Mapping[str, str], now: Mapping[str, str], time: int) -> list[LeaderChange]:
    """Return a change at ``time`` for each region, or PD, whose leader differs between ``before`` and ``now``."""
    names = dict.fromkeys([*now, *before])
    return [LeaderChange(time, name, now.get(name)) for name in names if before.get(name) != now.get(name)]
