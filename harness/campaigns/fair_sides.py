"""What a command with two sides decides once, so that they differ only as the user asked."""

from collections.abc import Mapping
from typing import Any

from quorumquake.harness.config.given_options import cluster_in


def for_both_sides(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that replace a choice which each cluster would make for itself.

    ``--debug-info auto`` depends on the memory that is free just then, and only ``drop`` always fits.
    """
    is_open = cluster_in(options).new_servers and options.get("debug-info", "auto") == "auto"
    return {"debug-info": "drop"} if is_open else {}
