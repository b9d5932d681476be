"""Warns of the releases of TiKV whose stores a subscriber of the change feed can make panic."""

from collections.abc import Iterable
from typing import Final

from quorumquake.harness.core.known import link_label
from quorumquake.harness.records.shipped import shipped_findings

FEED_PANICS: Final = ("feed-partial-region-panic", "feed-stale-lock-panic")


def feed_panic_notes(versions: Iterable[str]) -> list[str]:
    """Return a sentence for each of these versions or tags that has such a bug. A tag like ``nightly`` gets none."""
    return [
        f"the change feed can make a store of TiKV {version} panic by a known bug "
        f"({', '.join(map(link_label, (known.report, *known.further_reports)))}); "
        f"{known.fixed_in[0].removeprefix('v')} has the fix"
        for version in sorted({version.removeprefix("v") for version in versions})
        for known in (shipped_findings()[name] for name in FEED_PANICS)
        if known.affects(version)
    ]
