"""Words for the server events that a run reached: their table, and the line that names the missing events."""

import re
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.harness.core.text import count, listed, printable, upper_first
from quorumquake.harness.records import reach as rows
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import Results

_MEANINGS: Final = frozendict({
    rows.ELECTIONS: "A region elected a leader, also because PD moved it.",
    rows.SPLITS: "A region was split.",
    rows.MERGES: "Two regions became one.",
    rows.FLUSHES: "A store wrote data from its memory into a file.",
    rows.COMPACTIONS: "A store merged such files.",
    rows.LONG_VALUES: "A value of more than 255 bytes was written. TiKV keeps those apart from their versions.",
    rows.SNAPSHOTS: "A store copied a region with data for a replica that was new or far behind.",
    rows.VERSIONS_COLLECTED: "Garbage collection removed an old version from a replica.",
    rows.LOCKS_RESOLVED: "A client committed or rolled back a lock that another one had left.",
})
_PLURAL: Final = re.compile(r"(?<=sh)es\b|s\b")
_LINES: Final = 3  # of the table on a terminal
_PHRASE: Final = 200  # characters


def row_name(row: str) -> str:
    """Return the name of a server event with blanks for its hyphens: ``long values``."""
    return row.replace("-", " ")


def event_count(row: str, times: int) -> str:
    """Count the server events of one kind: ``1 flush``, ``2 locks resolved``."""
    return count(times, _PLURAL.sub("", row_name(row), count=1), row_name(row))


def missed_words(reach: Reach) -> str:
    """Name the kinds of server events that a run did not see or could not measure; empty if there are none.

    Example: ``Not seen: merges. Not measured: flushes.``
    """
    parts = (("Not seen", reach.not_seen()), ("Not measured", reach.not_measured()))
    return " ".join(f"{title}: {', '.join(map(row_name, found))}." for title, found in parts if found)


def unseen_words(reach: Reach) -> str:
    """Name the server events that were not seen or not measured: ``merges; flushes (not measured)``; or empty."""
    if len(reach.not_measured()) == len(ROWS):
        return "what the servers did, because it was not measured"
    unseen, unmeasured = (", ".join(map(row_name, found)) for found in (reach.not_seen(), reach.not_measured()))
    return "; ".join(filter(None, (unseen, unmeasured and f"{unmeasured} (not measured)")))


def missed_line(results: Results) -> str:
    """Name the server events that a valid run did not see or measure; empty for other verdicts."""
    return missed_words(results.reach) if results.reach and results.valid is True else ""


def reach_lines(results: Results) -> list[str]:
    """Return the counts of server events as a table for the terminal, with notes; empty without counts."""
    reach = results.reach
    if not reach:
        return []
    if len(reach.not_measured()) == len(ROWS):
        return _notes(reach, "not measured")
    columns = [_column(reach, ROWS[at : at + _LINES]) for at in range(0, len(ROWS), _LINES)]
    return [*map("   ".join, zip(*columns, strict=True)), *_notes(reach, "- is not measured")]


def _column(reach: Reach, names: Sequence[str]) -> list[str]:
    numbers = [_number(reach, row, "-") for row in names]
    left, right = max(map(len, names)), max(map(len, numbers))
    return [f"{row_name(row):<{left}} {number:>{right}}" for row, number in zip(names, numbers, strict=True)]


def _number(reach: Reach, row: str, unmeasured: str) -> str:
    found = reach.counts.get(row)
    return unmeasured if found is None else f"{found:,}"


def _notes(reach: Reach, unmeasured: str) -> list[str]:
    """Return notes on why counts of server events are missing, or may be too low or too high.

    ``unmeasured`` is the label that begins the note on missing counts.
    """
    notes = [f"{unmeasured}: {printable(reach.why, _PHRASE)}"] if reach.not_measured() else []
    if reach.gaps:
        notes.append(f"there may have been more: {printable(listed(reach.gaps), _PHRASE)} could not always be read")
    if reach.shared:
        notes.append("the numbers include the work of all other users of this cluster")
    return notes


def reach_section(results: Results) -> dict[str, Any]:
    """Return the gist, rows and notes of the report's table of server events; empty without counts."""
    reach = results.reach
    if not reach:
        return {}
    seen = len(ROWS) - len(reach.not_seen()) - len(reach.not_measured())
    return {
        "gist": f"{seen} of {len(ROWS)} kinds of events were seen in the servers",
        "rows": [(row_name(row), _number(reach, row, "not measured"), _MEANINGS[row]) for row in ROWS],
        "notes": [f"{upper_first(note)}." for note in _notes(reach, "not measured")],
    }
