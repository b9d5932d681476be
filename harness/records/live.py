"""What the live page shows. No verdict depends on it, and its size does not grow with the length of a run.

Times are seconds on the history's clock, unless their name says otherwise. None means "not measured".
"""

import contextlib
import os
from pathlib import Path
from typing import Final, Literal

import msgspec

WINDOW_S: Final = 300  # the length of the timeline
ANNOUNCEMENTS: Final = "QUORUMQUAKE_ANNOUNCEMENTS"  # the variable with the folder of ``harness.run.announcement``
PROGRESS: Final = "progress.json"  # in that folder


def announcements_folder() -> Path | None:
    """Return the folder that the page of this command reads; None if the command has no page."""
    return Path(folder) if (folder := os.environ.get(ANNOUNCEMENTS)) else None


class Node(msgspec.Struct, frozen=True):
    """A server.

    Attributes:
        role: ``pd`` or ``kv``.
        ours: what the harness knows, such as ``running``, ``killed``, ``paused`` or ``exited``; empty for a server
            that it does not control.
        pd_view: such as ``Up``, ``Disconnected`` or ``Down``; of a member of PD, ``leader`` or empty.
        differs: whether these two views contradict each other.
        leaders: the regions that it leads, according to PD.
        seen: when PD last answered about it.
    """

    name: str
    role: str
    zone: str = ""
    ours: str = "running"
    pd_view: str = ""
    differs: bool = False
    evicted: bool = False
    leaders: int | None = None
    seen: float | None = None


class Fault(msgspec.Struct, frozen=True):
    """A fault that is in force, or was in the window.

    Attributes:
        title: its words in the report, with its targets.
        nodes: its targets, which may include ``clients``.
        links: each from one node to another, if it is a fault of the network.
        end: when it was undone; for an instant fault, when it was done.
        until: its planned end; None if it has none, like a lab's fault that lasts until it is healed.
    """

    id: int
    kind: str
    title: str
    state: Literal["starting", "in force", "healing", "ended", "failed"]
    start: float
    end: float | None = None
    until: float | None = None
    nodes: list[str] = []
    links: list[tuple[str, str]] = []


class Mark(msgspec.Struct, frozen=True):
    """An event on the timeline."""

    time: float
    kind: Literal["election", "pd-leader", "evicted", "readmitted", "exit", "note", "rate"]
    text: str
    node: str = ""


class Load(msgspec.Struct, frozen=True):
    """The operations that completed in each second from ``first`` on. ``info`` are those of unknown outcome."""

    first: int = 0
    ok: list[int] = []
    failed: list[int] = []
    info: list[int] = []
    p99_ms: list[float | None] = []


class Region(msgspec.Struct, frozen=True):
    """A region of the workload's keys.

    Attributes:
        id: according to PD; 0 if that is not known. After a merge, several have the same one.
        writes: a letter for each second of ``Load``: ``-`` if it, or a part that has split off, had an outage;
            otherwise ``+`` if a write succeeded, and ``.`` if none did.
    """

    id: int
    leader: str
    writes: str


class Series(msgspec.Struct, frozen=True):
    """One measure of one server, or of the machine if ``node`` is empty. Each point is a time and a value.

    The measures and their units are those of the report's timeline; that of the machine is ``busy``.
    """

    node: str
    measure: str
    unit: str
    points: list[tuple[float, float]]


class Cost(msgspec.Struct, frozen=True):
    """What a fault, or a group of overlapping ones, has cost so far.

    Attributes:
        figures: the names of the drill's columns, each with its text.
        is_final: False while the figures may change.
        why_unknown: a sentence, if figures are missing or need a remark.
    """

    faults: list[int]
    title: str
    start: float
    figures: list[tuple[str, str]] = []
    is_final: bool = False
    why_unknown: str = ""


class Finding(msgspec.Struct, frozen=True):
    """An anomaly that was seen during the run."""

    time: float
    name: str
    text: str


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A run in progress.

    Attributes:
        written_at: the wall clock, in seconds since 1970.
        title: the run's name, or its workload and cluster.
        run: its folder and the one above it, such as ``payments/20270107T101500Z-seed7``.
        speed: the seconds of the history in one real second; None if the simulation runs as fast as it can.
        limit: when the run ends at the latest.
        stage: the part of a drill that is under way, such as ``row 3 of 7: a store dies``.
        expected_end: an estimate, for a run without a ``limit``.
        rate_of: what ``rate`` counts. Payments come with half as many reads, which ``load`` counts too.
        pd: the addresses at which an application reaches PD; empty on the simulation.
        checked_until: the streaming checker has judged the history up to this time; None if the workload has none.
        why_check_ended: a clause, if that checker judges nothing further.
        too_little: why the run would get no verdict if it ended now; empty if it has done enough.
        totals: the operations since the start, by ``ok``, ``failed`` and ``info``.
        more_regions: how many are left out of ``regions``. Those without writes are the last to be left out.
        costs: the latest ones; empty outside a lab.
        cost_warnings: a sentence for each order (``inject`` or ``rate``) that would now leave a cost unknown.
        more_findings: how many came after those in ``findings``.
    """

    written_at: float
    title: str
    now: float
    run: str = ""
    speed: float | None = 1.0
    limit: float | None = None
    stage: str = ""
    expected_end: float | None = None
    rate: float | None = None
    rate_of: str = "operations"
    pd: list[str] = []
    checked_until: float | None = None
    why_check_ended: str = ""
    too_little: str = ""
    totals: dict[str, int] = {}
    nodes: list[Node] = []
    faults: list[Fault] = []
    marks: list[Mark] = []
    load: Load = Load()
    regions: list[Region] = []
    more_regions: int = 0
    series: list[Series] = []
    costs: list[Cost] = []
    cost_warnings: dict[str, str] = {}
    findings: list[Finding] = []
    more_findings: int = 0


class EndedRun(msgspec.Struct, frozen=True):
    """A run that has its verdict.

    Attributes:
        report: the address of its report, relative to the page; empty if it has none.
        scenario: the path of the file that repeats a lab.
    """

    name: str
    folder: str
    verdict: Literal["valid", "invalid", "unknown"]
    headline: str
    report: str = ""
    scenario: str = ""


class Progress(msgspec.Struct, frozen=True):
    """How far a command with many runs is. It may have no ``total``. ``ends_at`` is an estimate on the wall clock."""

    ended: int
    total: int | None = None
    ends_at: float | None = None

    def announce(self) -> None:
        """Show it on the page, if the command has one."""
        if folder := announcements_folder():
            with contextlib.suppress(OSError):  # the page must never disturb the command
                (folder / PROGRESS).write_bytes(msgspec.json.encode(self))


class View(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to each poll of the page.

    Attributes:
        served_at: the wall clock, from which the page takes the age of each snapshot.
        step: what the command does while no run is in progress, such as starting the cluster; or why it has failed.
        takes_orders: True in a lab, until it ends.
        running: a command with several workers has several runs.
        last: while no run is in progress, the final snapshot of the latest one.
        result: the verdict of a lab or a single run, once ``phase`` is ``ended``.
        earlier: the latest runs of the folder, the newest first.
        exit_code: that of the command, once ``phase`` is ``ended``.
        is_lab: True in all phases of a lab.
    """

    served_at: float
    phase: Literal["starting", "running", "checking", "ended"]
    step: str = ""
    takes_orders: bool = False
    running: list[Snapshot] = []
    progress: Progress | None = None
    last: Snapshot | None = None
    result: EndedRun | None = None
    earlier: list[EndedRun] = []
    exit_code: int | None = None
    is_lab: bool = False
