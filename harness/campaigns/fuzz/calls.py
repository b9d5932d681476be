"""Decides which kinds of steps a cluster gets. Trying is no way to find out: an unknown call can make TiKV panic."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.tikv.versions import NUMBERS
from quorumquake.harness.core.steps import ORDERS

# A release of TiKV that has the call, as have all later ones.
_SINCE: Final = {
    "follower": (4, 0, 0),
    "read-committed-follower": (4, 0, 0),
    "async": (5, 0, 0),
    "one-phase": (5, 0, 0),
    "stale": (5, 1, 0),
    "lock-if-exists": (6, 5, 0),
    "fair-lock": (7, 1, 0),
    "pipelined": (8, 1, 0),
    "shared-lock": (8, 5, 6),
}
_ONLY_OURS: Final = (*ORDERS, "open-scan", "open-reverse-scan")


def left_out(versions: Sequence[str], *, own_cluster: bool) -> dict[str, str]:
    """Return the kinds of steps that stores of these versions must not get, each with the reason."""
    reasons: dict[str, str] = {}
    for kind, since in _SINCE.items():
        if lacking := [version for version in versions or [""] if not _has(version, since)]:
            reasons[kind] = f"a store has the version {lacking[0]}" if lacking[0] else "a version is unknown"
    if not own_cluster:
        reasons |= dict.fromkeys(_ONLY_OURS, "the cluster is not ours")
        reasons["read-committed-follower"] = "the cluster is not ours, and tikv#20000 could harm it"
    return reasons


def _has(version: str, since: tuple[int, int, int]) -> bool:
    match = NUMBERS.fullmatch(version.partition("+")[0])
    if match is None:
        return False
    numbers = tuple(map(int, match.group(1, 2, 3)))
    # 9.0.0-beta.1 is older than 8.5.6, so a preview tells nothing about a call that came in a patch release.
    return numbers > since and not since[2] if match[4] else numbers >= since
