"""Says which sorts of rounds the user's own cluster rules out: its topology, its settings, and its size."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.core.text import listed

WITH_SETTINGS: Final = ("topology", "kv-config", "pd-config")
WITH_STORE_SETTINGS: Final = ("topology", "kv-config")
WITH_REPLICAS: Final = ("topology", "kv", "pd-config")  # they decide how many replicas there are
WITH_SHAPE: Final = (*WITH_SETTINGS, "pd", "kv", "replicas", "tick-ms")  # a focus needs its own tick and replicas
_SORTS: Final = {
    "focused rounds": WITH_SHAPE,
    "rounds with small limits": WITH_SETTINGS,
    "rounds with another API version": WITH_STORE_SETTINGS,
    "rounds with another number of replicas": WITH_REPLICAS,
}


def describe_ruled_out(given: Mapping[str, Any], turns: Mapping[str, str]) -> list[str]:
    """Return sentences on the rounds that the search cannot draw. ``turns`` has the reason for each such outage."""
    by_option: dict[str, list[str]] = {}
    for sort, options in _SORTS.items():
        if causes := [name for name in options if name in given]:
            by_option.setdefault(causes[0], []).append(sort)
    by_reason: dict[str, list[str]] = {}
    for turn, reason in turns.items():
        by_reason.setdefault(reason, []).append(f'"{turn}"')
    return [
        *(f"--{option} rules out {listed(sorts)}" for option, sorts in by_option.items()),
        *(f"no round has the outage {listed(names, 'or')}: {reason}" for reason, names in by_reason.items()),
    ]
