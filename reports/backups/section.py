"""The report's section on ``--backups``: what was judged, the restores, and the checkpoint's lag beside the faults."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from quorumquake.checkers.backups.checker import NAME, restore_text
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.text import count, duration, instant, upper_first
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.figures.lag import lag_figure

_ROWS: Final = frozendict({
    "full backup": "full backups",
    "increment": "incremental backups",
    "checksum": "checksums of the coprocessor",
    "restore": "restores, on each replica",
    "ingest": "ingests, on each replica",
})
_TEMPLATE: Final = """
<p>{{ summary }}</p>
<table class="numeric"><thead><tr><th>compared with the commits</th><th>number</th></tr></thead><tbody>
{% for words, number in rows %}<tr><td>{{ words }}</td><td>{{ number }}</td></tr>{% endfor %}
</tbody></table>
{% if restores %}<h3>Restores</h3>
<ul>{% for restore in restores %}<li>{{ restore }}</li>{% endfor %}</ul>{% endif %}
{% if mishaps %}<h3>Failures and pauses</h3>
<p>Faults or the harness cause these, so they are no anomalies.</p>
<ul>{% for mishap in mishaps %}<li>{{ mishap }}</li>{% endfor %}</ul>{% endif %}
{% if figure %}<div class="scroll">{{ figure(seen.causes) }}</div>
<p class="caption">Lag: how long ago PD gave out the oldest timestamp above the checkpoint. A disaster would lose the
commits of that time.</p>{% endif %}
"""


def backup_sections(results: Results, _folder: RunFolder | None = None) -> list[Section]:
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
    values = {
        "summary": _summary(details),
        "rows": [(words, f"{details['judged'].get(name, 0):,}") for name, words in _ROWS.items()],
        "restores": restores,
        "mishaps": [f"At {instant(time)}, {text}" for time, text in sorted(mishaps)],
        "figure": partial(lag_figure, "backups", "the log backup", details) if lags else None,
    }
    is_open = any(verdict.checker == NAME and verdict.valid is not True for verdict in results.verdicts)
    return [Section(NAME, "Backups", gist, _TEMPLATE, values, "before faults", is_open)]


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
