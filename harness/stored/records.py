"""Notices if a run folder has lost records since its verdict. It reads none of them."""

import contextlib
import math
from typing import Final

from quorumquake.harness.core.text import listed, printable
from quorumquake.harness.history.epoch_folder import epochs_of
from quorumquake.harness.history.run_folder import HISTORY, RunFolder
from quorumquake.harness.records.costs import COSTS
from quorumquake.harness.records.drill.entries import DRILL
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.results import Results

_ANY: Final = 1  # bytes; runs up to 0.7.0 have not stored the sizes of their records


def record_sizes(folder: RunFolder) -> dict[str, int]:
    """Return the bytes of the history and of each other record that lies directly in a run folder."""
    sizes = {}
    for path in sorted(folder.path.glob("*.jsonl")):
        with contextlib.suppress(OSError):
            sizes[path.name] = path.stat().st_size
    return sizes


def lost_records(folder: RunFolder, results: Results) -> str:
    """Return a clause on the records behind the results that are gone or cut short; empty if there are none."""
    if results.stage != "judged":
        return ""
    now, packed = record_sizes(folder), {path.name for path in folder.path.glob("*.gz")}
    lost = [
        f"{printable(name)} is {'incomplete' if name in now else 'missing'}"
        for name, size in (results.record_sizes or _needed(folder, results)).items()
        if now.get(name, 0) < size and f"{name}.gz" not in packed
    ]
    if folder.is_long and len(epochs_of(folder)) < results.details_of("epochs").get("epochs", 0):
        lost.append("epochs are missing")
    return listed(lost)


def is_cut_short(folder: RunFolder, results: Results, name: str) -> bool:
    """Return whether a record is there, but shorter than at the end of its run."""
    return record_sizes(folder).get(name, math.inf) < (results.record_sizes or {}).get(name, 0)


def _needed(folder: RunFolder, results: Results) -> dict[str, int]:
    needs = {
        HISTORY: not folder.is_long,
        DRILL.name: table_of(results),
        COSTS.name: results.costs and results.costs.get("groups"),
    }
    return {name: _ANY for name, is_needed in needs.items() if is_needed}


def unverifiable(folder: RunFolder, results: Results) -> str:
    """Return a sentence if the stored results rest on records that are gone or cut short; otherwise empty."""
    lost = lost_records(folder, results)
    return lost and f"The verdict and the figures are the stored ones, and cannot be verified: {lost}."
