"""Made-up drills. ``every_state`` has each state that a row or a figure can have."""

from collections.abc import Sequence
from typing import Any

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.drill.table import Down, Row, Second, Seconds, Service, Step, Table, Transfers
from quorumquake.reports.document.page import page_of
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.drill.result import DrillResult, Repeat
from quorumquake.reports.drill.summary import summarise
from quorumquake.reports.drill.views import drill_document

NO_OUTAGE = Down("none", Seconds(0, 0.4))


def drill_screen(drill: DrillResult) -> str:
    return screen_text(drill_document(drill))


def render_drill(drill: DrillResult) -> str:
    return page_of(drill_document(drill))


def failover(seconds: float, width: float = 0.4) -> Down:
    return Down("failover", Seconds(seconds, seconds + width), 3)


def row(failure: str = "store-dies", down: Down | None = NO_OUTAGE, **changes: Any) -> Row:
    """Return a measured row without a loss."""
    length = down.seconds.least if down else 0
    curve = [
        Second(at, 100, 64 if 0 <= at < length else 100, min(length - at, 9) if 0 <= at < length else 0.012, 0)
        for at in range(-10, 90)
    ]
    fields: dict[str, Any] = {
        "nodes": ["kv2"],
        "lasted": 60.0,
        "lost": Transfers(),
        "in_doubt": Transfers(),
        "committed": Transfers(),
        "down": down,
        "reads_down": down,
        "service": Service(6000, min(int(36 * length), 6000), 0, 0.004, 0.9 * min(length, 10) + 0.013),
        "whole_again": Seconds(4.2, 4.8),
        "steps": [
            Step("the fault took effect", Seconds(0, 0.2)),
            Step("kv1 was elected", Seconds(length * 0.9, length * 0.9 + 0.3), "raft-election-timeout = 10s"),
        ],
        "curve": curve,
    }
    return Row(failure, "measured", **fields | changes)


def table(*rows: Row, **changes: Any) -> Table:
    """Return a table whose audit has found the losses of its rows."""
    losses = [row.lost for row in rows if row.lost]
    lost = Transfers(sum(loss.count for loss in losses), sum(loss.money for loss in losses))
    fields: dict[str, Any] = {"baseline": Service(3000, 0, 0, 0.004, 0.0112), "lost": lost}
    return Table(100, list(rows), accounts=1000, regions=9, all_regions=20, **fields | changes)


def every_state(shift: float = 0.0) -> Table:
    """Return a table of all failures. ``shift`` lengthens some outages, as in another repeat."""
    busy = ["The machine was less than 10 % idle, so these figures may be too high."]
    doubt = {"in_doubt": Transfers(12, 340), "committed": Transfers(5, 120)}
    return table(
        row("store-dies", failover(11.2 + shift), **doubt),
        row("store-freezes", failover(14 + shift, 6), remarks=busy),
        row("store-cut-off", failover(12.5 + shift), lost=Transfers(3, 1234, [17, 18, 21]), **doubt),
        row("slow-network"),
        row("slow-syncs", Down("none", Seconds(0, 3.2)), whole_again=Seconds(0, 0.5)),
        row("starved-cpu", None, service=Service(6000, 6000, 5800, None, None), whole_again=None, remarks=busy),
        row("disk-full", Down("until-repair", Seconds(61.5 + shift, 62 + shift), 3), reads_down=NO_OUTAGE),
        row("disk-hangs", failover(32 + shift), reads_down=NO_OUTAGE),
        Row("pd-dies", "unknown", "the fault was not verified"),
        row("pd-cut-off", Down("never", Seconds(180, 180), 9), whole_again=None),
        Row("pd-disk-hangs", "unknown", "the cluster had not recovered from pd-cut-off within 120 s: PD had no leader"),
        Row(
            "rolling-restart", "unknown", "the cluster had not recovered from pd-cut-off within 120 s: PD had no leader"
        ),
        Row("zone-lost", "skipped", "the cluster has no zones"),
        Row("upgrade", "skipped", "it needs --upgrade-to"),
    )


def result(tables: Sequence[Table | None], code: ExitCode = ExitCode.VALID, **changes: Any) -> DrillResult:
    """Return the result of a drill with a repeat for each table."""
    repeats = [
        Repeat(seed, f"runs/{seed}", ExitCode.VALID, "valid", "No anomaly found", table=table)
        for seed, table in enumerate(tables, 1)
    ]
    fields: dict[str, Any] = {
        "headline": "The drill has ended",
        "tested": "a cluster in Docker",
        "is_simulated": False,
        "folder": "runs/drill",
        "page": "runs/drill/report.html",
        "repeats": repeats,
        "rows": summarise(repeats),
    }
    return DrillResult(code, **fields | changes)
