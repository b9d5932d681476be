"""The releases of TiKV whose stores a subscriber of the change feed can make panic, by bugs that were fixed later."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.cluster.tikv.releases import Release, is_older, release_name


class _KnownPanic(NamedTuple):
    since: Release
    fixed_in: Release
    issues: str


_KNOWN: Final = (
    _KnownPanic((7, 5, 5), (7, 5, 6), "tikv#18142"),  # a subscription to a part of a region misses its other locks
    _KnownPanic((8, 4, 0), (8, 5, 4), "tikv#18498, tikv#19048, tikv#19083"),  # the feed keeps a lock that has gone
)


def feed_panic_notes(versions: Iterable[str]) -> list[str]:
    """Return a sentence for each of these versions or tags that has such a bug. A tag like ``nightly`` gets none."""
    return [
        f"the change feed can make a store of TiKV {version} panic by a known bug ({known.issues}); "
        f"{release_name(known.fixed_in)} has the fix"
        for version in sorted({version.removeprefix("v") for version in versions})
        for known in _KNOWN
        if is_older(version, known.fixed_in) and not is_older(version, known.since)
    ]
