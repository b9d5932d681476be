"""The report's section on ``--backups``: what was judged, the restores, and the checkpoint's lag beside the faults."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from quorumquake.checkers.backups.checker import NAME, restore_text
from quorumquake.harness.core.text import count, duration, instant, upper_first
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Bullets, Figure, Paragraph, Row, Section, Table, folded
from quorumquake.reports.figures.lag import lag_figure
from quorumquake.reports.statistics.overview import Overview

_ROWS: Final = frozendict({
    "full backup": "full backups",
    "increment": "incremental backups",
    "checksum": "checksums of the coprocessor",
    "restore": "restores, on each replica",
    "ingest": "ingests, on each replica",
})
_NO_ANOMALIES: Final = "Faults or the harness cause these, so they are no anomalies."
_LAG: Final = (
    "Lag: how long ago PD gave out the oldest timestamp above the checkpoint. A disaster would lose the commits of that"
    " time."
)


def backup_sections(results: Results, _folder: RunFolder, seen: Overview) -> list[Section]:
    """Return the section, if the run had backups."""
    if not (details := results.details_of(NAME)):
        return []
    restores = [f"{upper_first(restore_text(restore))}." for restore in details["restores"]]
    gist = restores[-1] if restores else "No restore was read."
    if lags := details["lags_ns"]:
        gist += f" The checkpoint's worst lag was {duration(max(lag for _, lag in lags))}."
    mishaps = [(time, f"a {what} failed: {error}") for time, what, error in details["errors"]]
    mishaps += [(time, f"the log backup paused: {reason}") for time, reason in details["pauses"]]
    mishaps += [(time, "the harness replaced the task of the log backup") for time in details.get("removals_ns", ())]
    rows = [Row([words, f"{details['judged'].get(name, 0):,}"]) for name, words in _ROWS.items()]
    failures = Bullets([f"At {instant(time)}, {text}" for time, text in sorted(mishaps)])
    blocks: list[Block] = [
        Paragraph(_summary(details)),
        Table(["compared with the commits", "number"], rows, figures=[1]),
        Section("Restores", [Bullets(restores)]),
        Section("Failures and pauses", [Paragraph(_NO_ANOMALIES), failures] if mishaps else []),
    ]
    if lags:
        blocks.append(Figure(partial(lag_figure, "backups", "the log backup", details, seen.causes), _LAG))
    is_open = any(verdict.checker == NAME and verdict.valid is not True for verdict in results.verdicts)
    return [folded(NAME, "Backups", gist, blocks, is_open=is_open)]


def _summary(details: Mapping[str, Any]) -> str:
    summary = (
        f"{count(details['checkpoints'], 'announcement')} of the log backup covered {details['judged_writes']:,} of "
        f"{count(details['writes'], 'committed write')}."
    )
    if not details["checkpoints"]:
        summary = (
            f"No log backup has announced a checkpoint. The clients committed {count(details['writes'], 'write')}."
        )
    if missing := details["missing_writes"]:
        summary += f" The files lacked {missing:,} at that moment; later flushes stored {details['stored_later']:,}."
    if requests := sum(details["ingests"].values()):
        summary += f" Of {count(requests, 'ingest')}, {details['ingests'].get('ok', 0):,} succeeded."
    return summary
