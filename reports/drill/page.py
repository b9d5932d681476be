"""The page of a drill."""

from __future__ import annotations

from pathlib import Path

from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.outcomes.drill import DrillResult


def write_drill_page(result: DrillResult, path: Path) -> None:
    """Write the page."""
    del result
    write_whole(path, b"<!doctype html>")
