"""Words for the server events that a run reached: their table, and the line that names the missing events."""

import re
from typing import Final

from quorumquake.harness.core.text import count
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import Results

_PLURAL: Final = re.compile(r"(?<=sh)es\b|s\b")


def row_name(row: str) -> str:
    """Return the name of a server event with blanks for its hyphens: ``long values``."""
    return row.replace("-", " ")


def event_count(row: str, times: int) -> str:
    """Count the server events of one kind: ``1 flush``, ``2 locks resolved``."""
    return count(times, _PLURAL.sub("", row_name(row), count=1), row_name(row))


def unseen_words(reach: Reach) -> str:
    """Name the server events that were not seen or not measured: ``merges; flushes (not measured)``; or empty."""
    if len(reach.not_measured()) == len(ROWS):
        return "what the servers did, because it was not measured"
    unseen, unmeasured = (", ".join(map(row_name, found)) for found in (reach.not_seen(), reach.not_measured()))
    return "; ".join(filter(None, (unseen, unmeasured and f"{unmeasured} (not measured)")))


def missed_line(results: Results) -> str:
    """Name the server events that a valid run lacks: ``Not seen: merges. Not measured: flushes.``; or empty."""
    if not results.reach or results.valid is not True:
        return ""
    parts = (("Not seen", results.reach.not_seen()), ("Not measured", results.reach.not_measured()))
    return " ".join(f"{title}: {', '.join(map(row_name, found))}." for title, found in parts if found)
