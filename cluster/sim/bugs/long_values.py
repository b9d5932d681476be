"""Planted bugs of long values, which TiKV keeps apart from the records of their versions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.mvcc import Mvcc

SHORT_VALUE: Final = 255  # bytes: TiKV keeps a value up to this size in its record

LONG_VALUE_COLLECTED: Final = Bug(
    "long-value-collected",
    "Garbage collection keeps the last version below the safe point, but removes its long value.",
    "tidb#27303, tikv#17060 (DefaultNotFound: a version has lost its value)",
    expects=("lost-value",),
    workload="scans",
    options={"deep": True, "time_limit": "20s", "rate": 20},
)


@LONG_VALUE_COLLECTED.replaces(Mvcc, "collect_garbage")
def _remove_the_last_value_too(right: Callable[..., None], mvcc: Mvcc, safe_point: int) -> None:
    right(mvcc, safe_point)
    for key, records in mvcc.write.items():
        if records and records[0].commit_ts <= safe_point:
            place = (key, records[0].start_ts)
            if len(mvcc.default.get(place, b"")) > SHORT_VALUE:
                del mvcc.default[place]
