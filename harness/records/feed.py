"""The entries of ``feed.jsonl``: what TiKV's change feed sent, beside those of ``harness.records.commits``.

The subscriber and all clients append to this one file, so its order is the order in time.
"""

from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.commits import (
    ABSENT,
    Attempt,
    Began,
    Complete,
    Line,
    Outcome,
    Read,
    RowKind,
    SafePoint,
    Stuck,
    Tick,
)


class Opened(Line):
    """A subscription asks one store for all commits above ``checkpoint`` in a range of one region."""

    subscription: int  # unique in the run
    start: str
    end: str
    checkpoint: int
    region: int
    store: str
    is_late: bool = False  # it belongs to a subscriber that joins for a while, and the copy does not depend on it


class Row(msgspec.Struct, array_like=True, gc=False):
    """An event as TiKV sent it. A ``commit`` takes both values from its ``prewrite``."""

    kind: RowKind
    key: str = ""
    start_ts: int = 0
    commit_ts: int = 0
    is_delete: bool = False
    value: str = ABSENT
    old_value: str = ABSENT


class Received(Line):
    """A subscription received rows, or else a resolved timestamp."""

    subscription: int
    number: int  # counts the messages of the subscription from 0, so that the checker notices a missing line
    rows: list[Row]
    resolved_ts: int = 0


class Closed(Line):
    """A subscription ended. ``reason`` is a short name, such as ``not-leader`` or ``dropped``."""

    subscription: int
    reason: str


Entry = Attempt | Outcome | Read | SafePoint | Began | Opened | Received | Closed | Tick | Stuck | Complete
FEED: Final = Record[Entry]("feed.jsonl", Entry)
