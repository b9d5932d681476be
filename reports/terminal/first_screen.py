"""Short phrases for the first screen of a command, each of which fits into one line beside its name."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from quorumquake.harness.core.text import count, listed

REST: Final = "The report has the rest, and --details prints it."
REST_WITHOUT_REPORT: Final = "The option --details prints the rest."
_ROOM: Final = 68  # columns beside a name


def some_of(names: Sequence[str], before: str = "", after: str = "") -> str:
    """List as many names as fit into one line between two texts: ``kill, pause and 5 more``. Empty without names."""
    for shown in range(min(len(names), _ROOM), 0, -1):
        more = [f"{len(names) - shown:,} more"] if shown < len(names) else []
        text = before + listed([*names[:shown], *more]) + after
        if len(text) <= _ROOM or shown == 1:
            return text
    return ""


def fault_totals(verified: Mapping[str, int], unverified: int = 0) -> str:
    """Count faults in one line, with the kinds if they fit: ``7 verified (5 kill, 2 pause)``."""
    kinds = [f"{times:,} {kind}" for kind, times in (+Counter(verified)).most_common()]
    rest = f"; {unverified:,} unverified, not counted" if unverified else ""
    if not kinds:
        return f"none verified{rest}"
    total = f"{sum(verified.values()):,} verified"
    named = f"{total} ({', '.join(kinds)}){rest}"
    return named if len(named) <= _ROOM else f"{total}, of {count(len(kinds), 'kind')}{rest}"
