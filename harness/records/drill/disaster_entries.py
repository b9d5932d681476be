"""The entries that a disaster adds to ``drill.jsonl``. All times are those of the history, in ns."""

from typing import Literal

import msgspec


class State(msgspec.Struct, frozen=True, tag="state"):
    """PD's answer at ``time`` had this state of DR Auto-Sync. The drill records each change, and its last poll.

    Attributes:
        since: the start of the previous poll that PD answered.
        number: PD's id of the state, which changes with each new state.
    """

    time: int
    since: int
    state: str
    number: int


class Apart(msgspec.Struct, frozen=True, tag="apart"):
    """From ``time`` on, the link between the two sides has this state.

    Attributes:
        since: when the change began.
        link: with ``lag`` only the stores are cut off from each other, and with ``cut`` all servers. With ``up``,
            at least some stores reach each other.
    """

    time: int
    since: int
    link: Literal["up", "lag", "cut"]


class Struck(msgspec.Struct, frozen=True, tag="struck"):
    """The disaster began at this time. If it is final, all clients were killed before.

    Attributes:
        moment: sentences that describe the prelude.
        gaps: by region, how many committed entries the second site lacked just before; missing if that is unknown.
        allowed_gap: TiKV's ``raft-log-gc-threshold``.
    """

    time: int
    moment: list[str] = []
    gaps: dict[int, int] = {}
    allowed_gap: int = 0


class Done(msgspec.Struct, frozen=True, tag="done"):
    """A step of the recovery, from ``since`` until ``time``.

    Attributes:
        command: what an operator would type for the same calls.
        source: the address of PingCAP's procedure; empty if the step is ours.
        error: why it failed, as a phrase. No step follows then.
        is_broken_promise: whether the servers have caused that error.
    """

    time: int
    since: int
    what: str
    command: str = ""
    source: str = ""
    error: str = ""
    is_broken_promise: bool = False


class Recovered(msgspec.Struct, frozen=True, tag="recovered"):
    """The end of a forced recovery or a restore, and which data it kept.

    Attributes:
        point: the timestamp to which it went back; 0 if it kept all that the survivors had.
        origin: the source of that timestamp.
        unvouched: the accounts in regions that PD created empty, or for which no survivor had a safe timestamp.
        first_ts: the first timestamp of a PD that was rebuilt; 0 if PD survived.
        clock_ms: the wall clock of that PD at this timestamp.
    """

    time: int
    point: int = 0
    origin: Literal["", "survivors", "pd", "checkpoint"] = ""
    unvouched: list[int] = []
    first_ts: int = 0
    clock_ms: int = 0


DisasterEntry = State | Apart | Struck | Done | Recovered
