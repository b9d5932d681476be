"""Two drills side by side."""

from __future__ import annotations

from pathlib import Path

from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.outcomes.drill import DrillComparison


def comparison_text(comparison: DrillComparison, page: Path | None = None) -> str:
    """Return the comparison in 80 columns. ``page`` is where the page was written."""
    del page
    return comparison.headline


def write_comparison_page(comparison: DrillComparison, path: Path) -> None:
    """Write the page."""
    del comparison
    write_whole(path, b"<!doctype html>")
