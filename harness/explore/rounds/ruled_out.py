"""Says which rounds the user's own cluster rules out: its topology, its settings, its size, and its TiDB."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.core.text import listed

WITH_SETTINGS: Final = ("topology", "kv-config", "pd-config", "set", "placement-rules", "pd-priorities")
WITH_STORE_SETTINGS: Final = ("topology", "kv-config", "set")
WITH_REPLICAS: Final = ("topology", "kv", "pd-config", "placement-rules")  # they decide how many replicas there are
WITH_SQL: Final = ("tidb",)
_OF_OPTIONS: Final = frozendict({
    "rounds with small limits": WITH_SETTINGS,
    "rounds with another API version": WITH_STORE_SETTINGS,
    "rounds with another number of replicas": WITH_REPLICAS,
    "the workloads raw and weak-reads": WITH_SQL,
    "the change feed": WITH_SQL,
    "reads at a replica's safe timestamp": WITH_SQL,
})


def describe_ruled_out(given: Mapping[str, Any], of_sorts: Mapping[str, Sequence[str]]) -> list[str]:
    """Return sentences on the rounds that the search cannot draw. ``of_sorts`` has each sort's ``ruled_out_by``."""
    ruled_out_by = {f"{name} rounds": options for name, options in of_sorts.items()} | _OF_OPTIONS
    by_option: dict[str, list[str]] = {}
    for rounds, options in ruled_out_by.items():
        if causes := [name for name in options if name in given]:
            by_option.setdefault(causes[0], []).append(rounds)
    return [f"--{option} rules out {listed(rounds)}" for option, rounds in by_option.items()]
