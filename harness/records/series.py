"""What the servers and the machine did during a run, as ``series.jsonl`` has it. No verdict depends on it."""

from typing import Annotated, Final

import msgspec

from quorumquake.harness.core.record import Record

LEAST_IDLE: Final = 0.1  # with a smaller share of idle CPU time, processes wait for the cores
UP: Final = "Up"
PD_LEADER: Final = "leader"

Count = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class Server(msgspec.Struct, frozen=True, omit_defaults=True):
    """One server. A field with its default was not measured.

    Attributes:
        state: PD's view, such as ``Up``, ``Disconnected`` or ``Down``; of a member of PD, only ``PD_LEADER``.
        evicted: PD keeps leaders away from it, because it was slow.
        leaders: the regions that it leads, according to PD.
        lag: the committed entries that it has not applied, in a sample of its regions.
        slow: its slow score.
        cpu: the cores that it used, on average.
        memory: its resident bytes.
    """

    state: str = ""
    evicted: bool = False
    leaders: Count | None = None
    lag: Count | None = None
    slow: Count | None = None
    cpu: Annotated[float, msgspec.Meta(ge=0, le=1e6)] | None = None
    memory: Count | None = None


class Sample(msgspec.Struct, frozen=True, omit_defaults=True):
    """A measurement at ``time``, which stands for the period from ``since`` on. Both are ns on the history's clock.

    Attributes:
        idle: the share of idle CPU time on the machine of the harness.
        sync_state: PD's state of DR Auto-Sync.
    """

    since: Count
    time: Count
    servers: dict[str, Server] = {}
    idle: Annotated[float, msgspec.Meta(ge=0, le=1)] | None = None
    sync_state: str = ""


SERIES: Final = Record[Sample]("series.jsonl", Sample)
