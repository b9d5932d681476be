"""Decides which kinds of steps a cluster gets. Trying is no way to find out: an unknown call can make TiKV panic."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from quorumquake.cluster.tikv.releases import FAIR_LOCKS_SINCE, MODES_SINCE, NUMBERS, is_older, release_name
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.steps import EDGES, ORDERS, SUBSCRIBE

# A release of TiKV that has the call, as have all later ones.
SINCE: Final = {
    **MODES_SINCE,
    "read-committed-follower": MODES_SINCE["follower"],
    "lock-if-exists": (6, 5, 0),
    "fair-lock": FAIR_LOCKS_SINCE,
    "pipelined": (8, 1, 0),
    "shared-lock": (8, 5, 6),
}
_ONLY_OURS: Final = (*ORDERS, *EDGES, SUBSCRIBE, "repeat", "open-scan", "open-reverse-scan")


def left_out(versions: Sequence[str], *, own_cluster: bool, vouched: Collection[str] = ()) -> dict[str, str]:
    """Return the kinds of steps that stores of these versions must not get, each with the reason.

    Args:
        versions: the versions that the stores report.
        own_cluster: whether the harness has created the cluster. Other clusters get no step that could harm them.
        vouched: the kinds that the user says the stores have. That counts only where a version leaves it open.

    Raises:
        UsageError: a store is too old for a vouched kind.
    """
    reasons: dict[str, str] = {}
    for kind, since in SINCE.items():
        lacking = [version for version in versions or [""] if not _has(version, since)]
        if kind in vouched and (older := [version for version in lacking if is_older(version, since)]):
            raise UsageError(f"--with {kind} needs TiKV {release_name(since)} or newer, and a store has {older[0]}")
        if lacking and kind not in vouched:
            reason = f"a store has the version {lacking[0]}" if lacking[0] else "a version is unknown"
            reasons[kind] = reason if is_older(lacking[0], since) else f"{reason}; try --with if it is new enough"
    if not own_cluster:
        reasons |= dict.fromkeys(_ONLY_OURS, "the cluster is not ours")
        reasons["read-committed-follower"] = "the cluster is not ours, and tikv#20000 could harm it"
    return reasons


def _has(version: str, since: tuple[int, int, int]) -> bool:
    """Whether a store of this version certainly has a call that came with the release ``since``."""
    match = NUMBERS.fullmatch(version.partition("+")[0])
    if match is None:
        return False
    numbers = tuple(map(int, match.group(1, 2, 3)))
    if not match[4]:  # a release, not a preview
        return numbers >= since
    # 9.0.0-beta.1 is older than 8.5.6, so a preview tells nothing about a call that came in a patch release.
    return numbers > since and since[2] == 0
