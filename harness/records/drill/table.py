"""The result of one drill: what each failure has cost. Times are in seconds."""

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.figure import Figure
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.results import Results

DRILL_CHECKER: Final = "drill"
BASELINE: Final = "baseline"
ROW_NAME: Final = r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}"
# Our own rows in their order, with their titles. The rows of a user's files follow them.
FAILURES: Final = frozendict({
    "store-dies": "A store dies",
    "store-freezes": "A store freezes",
    "store-cut-off": "A store is cut off",
    "slow-network": "A store's network is slow",
    "slow-syncs": "A store's disk is slow",
    "starved-cpu": "A store is starved of CPU",
    "disk-full": "A store's disk is full",
    "disk-hangs": "A store's disk hangs",
    "pd-dies": "PD's leader dies",
    "pd-cut-off": "PD's leader is cut off",
    "pd-disk-hangs": "The disk of PD's leader hangs",
    "tidb-dies": "A TiDB dies",
    "tidb-cut-off": "A TiDB is cut off",
    "rolling-restart": "All servers restart in turn",
    "graceful-restart": "All servers hand over and restart in turn",
    "zone-lost": "A zone is lost",
    "upgrade": "All servers are upgraded",
}) | {name: disaster.title for name, disaster in DISASTERS.items()}


class Seconds(msgspec.Struct, frozen=True):
    """A length of time. The record proves that it was at least ``least`` and at most ``most``."""

    least: float
    most: float


class Transfers(msgspec.Struct, frozen=True):
    """A number of transfers, their money, and the ids of the first of them."""

    count: int = 0
    money: int = 0
    ids: list[int] = []


class Down(msgspec.Struct, frozen=True):
    """The time from the start of a fault until every region with accounts served again, and went on doing so.

    An outage that begins with the repair or later adds its own length. So does each outage in a row with many steps.

    Attributes:
        state: ``none`` if no outage was seen; ``seconds.most`` is then the longest one that could have gone unseen.
            ``until-repair`` if service did not return while the fault lasted, and ``never`` if not before the row
            ended. With ``never``, ``seconds.most`` means nothing. ``forced`` if the faults left the cluster no way
            to serve, and no failover has failed apart from that.
        regions: how many regions were seen to be down at some time.
        unseen: the longest further outage that could have gone unseen, because too little was tried.
        longest: the longest single outage, if ``seconds`` adds up those of several steps, or begins long before any.
        forced: in the state ``forced``, the part of ``seconds`` that the faults forced; None if that is all of it.
    """

    state: Literal["none", "failover", "until-repair", "never", "forced"]
    seconds: Seconds
    regions: int = 0
    unseen: float = 0.0
    longest: Seconds | None = None
    forced: Seconds | None = None


class Service(msgspec.Struct, frozen=True):
    """The payments that were due in some period.

    Attributes:
        failed: those that were not acknowledged, including ``not_begun`` and those in doubt.
        p99: the latency of the acknowledged ones, from their planned start; None if there are too few.
        p99_of_all: the same for all that were due, for limits; None if there are too few, and before 0.8.0.
    """

    due: int
    failed: int
    not_begun: int
    p50: float | None
    p99: float | None
    p99_of_all: Figure | None = None


class Step(msgspec.Struct, frozen=True):
    """Something that happened after the start of a fault, such as an election.

    Attributes:
        setting: the timer that governs the wait for it, with its value; empty unless the record shows that.
    """

    what: str
    at: Seconds
    setting: str = ""


class Second(msgspec.Struct, frozen=True, array_like=True):
    """A point of a row's plot: the payments that were due in the second from ``at``, which counts from the fault."""

    at: int
    due: int
    ok: int
    slowest: float | None
    regions_down: int


class RunbookStep(msgspec.Struct, frozen=True):
    """A step of a recovery. ``at`` counts from the disaster; ``source`` is empty unless PingCAP documents the step."""

    at: float
    took: float
    what: str
    command: str = ""
    source: str = ""
    error: str = ""


class Aftermath(msgspec.Struct, frozen=True):
    """What a disaster has besides the figures of a row.

    Attributes:
        promise: what TiKV promised at its moment, as a sentence.
        source: the address at which TiKV says so.
        moment: sentences that describe the prelude.
        lost_seconds: how long before the disaster the oldest lost transfer was acknowledged.
        torn: transfers of which the audit found only the debit or only the credit.
        surplus: by how much the total of the remaining accounts is too high.
        start_ns: the moment of the disaster, on the clock of the run.
        states: PD's states of DR Auto-Sync, each with its start in seconds since the disaster; then the last poll.
        folder: the folder of its run, relative to the folder of the drill; empty in the results of the run itself.
    """

    promise: str
    source: str = ""
    moment: list[str] = []
    lost_seconds: float | None = None
    torn: Transfers | None = None
    surplus: int | None = None
    start_ns: int = 0
    states: list[tuple[float, str]] = []
    runbook: list[RunbookStep] = []
    folder: str = ""


class Row(msgspec.Struct, frozen=True):
    """What one failure has cost. Only a ``measured`` row has figures; a figure that is None there is unknown.

    Attributes:
        failure: its name.
        state: ``skipped`` if the cluster cannot have it; ``unknown`` if it was spoilt, unverified or interrupted.
        why: why it is not measured, as a phrase.
        lasted: from the start of the first fault until the last repair.
        lost: acknowledged transfers that the audit did not find whole.
        in_doubt: transfers without an answer.
        committed: those of ``in_doubt`` that the audit found.
        service: from the start of the fault until its repair, or until the end of ``down`` if that is later.
        whole_again: from the repair until all replicas had caught up.
        remarks: sentences that must stand beside the figures, such as that the machine was the limit.
        aftermath: unset unless the failure is a disaster that took place. An unknown row can have it too.
        held: the sum of the lengths of its lasting faults; None in older drills, whose rows have one fault.
        title: the words that its scenario has for it; empty if they are those of ``FAILURES``.
        digest: equal for rows with equal steps; empty if they are those of our own row with this name.
        is_harness_limit: whether the harness itself began payments late, or had no CPU left.
        in_force: when any of its faults was in force, from the start of the first; empty in older drills.
        figures: those of further columns, by their names in ``reports/drill/columns.py``.
    """

    failure: str
    state: Literal["measured", "skipped", "unknown"]
    why: str = ""
    nodes: list[str] = []
    lasted: float | None = None
    lost: Transfers | None = None
    in_doubt: Transfers | None = None
    committed: Transfers | None = None
    down: Down | None = None
    reads_down: Down | None = None
    service: Service | None = None
    whole_again: Seconds | None = None
    steps: list[Step] = []
    curve: list[Second] = []
    remarks: list[str] = []
    aftermath: Aftermath | msgspec.UnsetType = msgspec.UNSET
    held: float | None = None
    title: str = ""
    digest: str = ""
    is_harness_limit: bool = False
    in_force: list[tuple[float, float]] = []
    figures: dict[str, Figure] = {}


class Table(msgspec.Struct, frozen=True):
    """All rows of a drill.

    Attributes:
        payments: how many payments were due each second.
        regions: how many of ``all_regions`` had accounts.
        lost: all lost transfers, also those outside any measured row; None if the audit is incomplete.
        is_overloaded: whether too many payments failed without a fault, so that no failure was measured.
    """

    payments: float
    rows: list[Row]
    baseline: Service | None = None
    accounts: int = 0
    regions: int = 0
    all_regions: int = 0
    lost: Transfers | None = None
    remarks: list[str] = []
    is_overloaded: bool = False


def title_among(rows: Sequence[Row]) -> str:
    """Return the words for a failure, given its row in each repeat."""
    return next((row.title for row in rows if row.title), FAILURES.get(rows[0].failure, rows[0].failure))


def table_of(results: Results) -> Table | None:
    """Return the table in the results of a run; None if the run was no drill."""
    table = results.details_of(DRILL_CHECKER).get("table")
    return None if table is None else msgspec.convert(table, Table)
