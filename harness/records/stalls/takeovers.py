"""The entries of ``takeovers.jsonl``: the healthy majorities that elected no leader. Times are ns of the history."""

from typing import Final

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.stalls.probes import ReplicaState


class Vacancy(msgspec.Struct, frozen=True, omit_defaults=True):
    """A time in which a healthy majority had no leader under the same faults, for longer than an election takes.

    A later entry with the same region and start replaces this one.

    Attributes:
        region: the region's id; 0 for PD.
        bound_ms: the bound for stalls.
        replicas: what the voters said last, or at the bound if that proved a stall.
        is_proved: whether the vacancy has outlasted the bound beyond doubt.
        doubt: the last reason why time did not count towards the bound, or why that proves nothing.
        was_filled: whether the majority elected a leader before the repair.
    """

    region: int
    start: int
    end: int
    bound_ms: int
    replicas: dict[str, ReplicaState | str] = {}
    is_proved: bool = False
    doubt: str = ""
    was_filled: bool = False


TAKEOVERS: Final = Record[Vacancy]("takeovers.jsonl", Vacancy)
