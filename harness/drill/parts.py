"""A repeat with disasters has several runs, because each disaster needs a cluster of its own."""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from quorumquake.harness.core.errors import worst_code
from quorumquake.harness.records.drill.disasters import ALL_DISASTERS, DISASTERS
from quorumquake.harness.records.drill.table import Row, Table, Transfers
from quorumquake.reports.drill.result import Repeat


def parts_of(failures: Sequence[str], options: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the options of each run: one for all usual failures, and one for each disaster."""
    disasters = [name for name in DISASTERS if name in failures or ALL_DISASTERS in failures]
    usual = tuple(name for name in failures if name not in (*DISASTERS, ALL_DISASTERS))
    if not disasters:
        return [{**options, "drill": usual}]
    used = {option for name in disasters for option in DISASTERS[name].options}
    common = {name: value for name, value in options.items() if name not in used}  # a run refuses an unused option
    parts = [common | {"drill": usual}] if usual or options.get("upgrade-to") else []
    common = {name: value for name, value in common.items() if name != "upgrade-to"}
    for name in disasters:
        own = {option: options[option] for option in DISASTERS[name].options if option in options}
        parts.append(common | own | {"drill": (name,)})
    return parts


def joined(runs: Sequence[Repeat], failures: Sequence[Sequence[str]]) -> Repeat:
    """Return the runs of one seed as one repeat. ``failures`` lists the failures of each planned run."""
    runs = [replace(run, table=run.table and _with_folder(run.table, run.folder)) for run in runs]
    if len(failures) == 1:
        return runs[0]
    tables = [run.table for run in runs if run.table]
    worst = next(run for run in runs if run.code == worst_code(other.code for other in runs))
    crowding = next((run.crowding for run in runs if run.crowding), "")
    calm_rows = [row.failure for run in runs if run.table and not run.crowding for row in run.table.rows]
    return replace(
        worst,
        table=_joined_table(tables, [name for names in failures for name in names], len(failures)) if tables else None,
        anomalies=list(dict.fromkeys(name for run in runs for name in run.anomalies)),
        warnings=list(dict.fromkeys(text for run in runs for text in run.warnings)),
        assumed=list(dict.fromkeys(text for run in runs for text in run.assumed)),
        took_s=sum(run.took_s for run in runs),
        crowding=crowding,
        calm_rows=calm_rows if crowding else [],
        further=[replace(run, table=None) for run in runs if run is not worst],
    )


def separated(repeat: Repeat) -> list[Repeat]:
    """Return the runs that ``joined`` has made into a repeat, without their tables."""
    took_s = repeat.took_s - sum(run.took_s for run in repeat.further)
    return [replace(repeat, table=None, took_s=took_s, further=[]), *repeat.further]


def _with_folder(table: Table, folder: str) -> Table:
    rows = [
        replace(row, aftermath=replace(row.aftermath, folder=folder)) if row.aftermath else row for row in table.rows
    ]
    return replace(table, rows=rows)


def _joined_table(tables: Sequence[Table], failures: Sequence[str], runs: int) -> Table:
    rows = [row for table in tables for row in table.rows]
    missing = [name for name in failures if name in DISASTERS and name not in {row.failure for row in rows}]
    losses = [table.lost for table in tables if table.lost]
    total = Transfers(sum(loss.count for loss in losses), sum(loss.money for loss in losses))
    return replace(
        tables[0],
        rows=[*rows, *(Row(name, "unknown", "its run ended without a table") for name in missing)],
        lost=total if len(losses) == runs else None,
        remarks=list(dict.fromkeys(text for table in tables for text in table.remarks)),
    )
