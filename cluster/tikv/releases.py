"""What the releases of TiKV can do. A request is no way to find out: an old store may end, or never answer."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorumquake.harness.core.errors import EnvironmentFailure

Release = tuple[int, int, int]

NUMBERS: Final = re.compile(r"v?(\d+)\.(\d+)\.(\d+)(?:-(.+))?")
OLDEST: Final[Release] = (7, 5, 0)  # that we support: we have compared our code with its sources

# The first release with each way to commit or to read.
MODES_SINCE: Final[Mapping[str, Release]] = {
    "follower": (4, 0, 0),
    "async": (5, 0, 0),
    "one-phase": (5, 0, 0),
    "stale": (5, 1, 0),
    "safe-ts": (5, 1, 0),
    "pipelined": (8, 0, 0),
}
FAIR_LOCKS_SINCE: Final[Release] = (7, 1, 0)  # the first release with long-term support that has them
# The failpoints of ``nemesis.failpoint_faults`` that came after ``OLDEST``.
FAILPOINTS_SINCE: Final[Mapping[str, Release]] = {
    "apply_snapshot_finished": (8, 5, 3),
    "propose_readindex_from_follower": (8, 5, 6),
    "resolved_ts_after_handle_change_log": (8, 5, 6),
    "region_apply_snap_before_write": (9, 0, 0),
}


def is_older(version: str, release: Release) -> bool:
    """Return whether a version, or the tag of an image, is certainly older than a release."""
    match = NUMBERS.fullmatch(version.partition("+")[0])
    return match is not None and tuple(map(int, match.group(1, 2, 3))) < release


def release_name(release: Release) -> str:
    """Return ``7.5`` or ``8.5.2``."""
    return ".".join(map(str, release)).removesuffix(".0")


def older_store(described: Mapping[str, Any], release: Release) -> str:
    """Return a phrase with a store that is older than a release; empty if there is none.

    ``described`` is ``Cluster.describe()``. Clusters in Docker and others list their stores in different ways.
    """
    stores = described.get("stores", {})
    versions = stores if isinstance(stores, Mapping) else {each["address"]: each["version"] for each in stores}
    older = [f"the store {name} has version {each}" for name, each in versions.items() if is_older(each, release)]
    return older[0] if older else ""


def lacking(described: Mapping[str, Any], names: Iterable[str], since: Mapping[str, Release]) -> list[str]:
    """Return the ``names`` of features that some store is too old for. ``since`` has the first release of each."""
    return [name for name in names if name in since and older_store(described, since[name])]


def require_modes(described: Mapping[str, Any], modes: Iterable[str]) -> None:
    """Raise an EnvironmentFailure if a store is too old for one of these ways to commit or to read."""
    if missing := lacking(described, modes, MODES_SINCE):
        mode = missing[0]
        since = MODES_SINCE[missing[0]]
        option, verb = ("--read-from", "read") if mode in ("follower", "stale", "safe-ts") else ("--commit", "commit")
        raise EnvironmentFailure(
            f"{option} {mode} needs TiKV {release_name(since)} or newer, and {older_store(described, since)}: "
            f"use a newer TiKV, or another way to {verb}"
        )
