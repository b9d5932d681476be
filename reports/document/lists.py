"""Long lists, of which the first screen shows only the beginning."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from quorumquake.harness.core.text import abridged, count, listed
from quorumquake.reports.document.model import Level, Text, Words, plain

_ROOM: Final = 68  # columns beside the name of a fact


def first_names(names: Sequence[str], before: str = "", after: str = "") -> Words:
    """List the names that fit into one line between two texts: ``kill, pause and 5 more``. Longer outputs name all."""
    for shown in range(min(len(names), _ROOM), 0, -1):
        start = before + listed(abridged(names, shown))
        if len(start + after) <= _ROOM or shown == 1:
            return [start, Text(", ".join(names[shown:]), is_aside=True, level=Level.SUMMARY), after]
    return ""


def first_names_text(names: Sequence[str], before: str = "", after: str = "") -> str:
    """Return the short form of ``first_names``, for a message that is no part of a document."""
    return plain(first_names(names, before, after), Level.SCREEN)


def verified_faults(verified: Mapping[str, int], unverified: int = 0) -> Words:
    """Count faults: ``7 verified (5 kill, 2 pause)``. The first screen has the kinds only if they fit into the line."""
    kinds = [f"{times:,} {kind}" for kind, times in (+Counter(verified)).most_common()]
    rest = f"; {unverified:,} unverified, not counted" if unverified else ""
    if not kinds:
        return f"none verified{rest}"
    total, named = f"{sum(verified.values()):,} verified", ", ".join(kinds)
    if len(whole := f"{total} ({named}){rest}") <= _ROOM:
        return whole
    return [f"{total}, of {count(len(kinds), 'kind')}", Text(named, is_aside=True, level=Level.SUMMARY), rest]
