"""The table of a drill on the terminal."""

from __future__ import annotations

from quorumquake.harness.outcomes.drill import DrillResult


def drill_screen(result: DrillResult) -> str:
    """Return the table in 80 columns, without a final line feed."""
    return result.headline
