"""Words for the server events that a run reached: their table, and the line that names the missing events."""

import re
from typing import Final

from quorumquake.harness.core.text import count, listed
from quorumquake.harness.records import reach as rows
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Level, Row, Section, Table, Text, folded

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


def reach_section(reach: Reach) -> Section:
    """Return the table of server events, with notes on counts that are missing, or may be too low or too high."""
    table_rows = []
    for row in ROWS:
        times = reach.counts.get(row)
        number = "not measured" if times is None else f"{times:,}"
        table_rows.append(Row([row_name(row), number, Text(_MEANINGS[row], level=Level.PAGE)]))
    notes = ["From the start of the main phase on. A bug that needs one of these events cannot show without it."]
    if reach.not_measured():
        notes.append(f"Not measured: {reach.why}.")
    if reach.gaps:
        notes.append(f"There may have been more: {listed(reach.gaps)} could not always be read.")
    if reach.shared:
        notes.append("The numbers include the work of all other users of this cluster.")
    table = Table(
        ["event", "times", Text("meaning", level=Level.PAGE)], table_rows, figures=[1], caption=" ".join(notes)
    )
    seen = len(ROWS) - len(reach.not_seen()) - len(reach.not_measured())
    gist = f"{seen} of {len(ROWS)} kinds of events were seen in the servers"
    return folded("reach", "What the run reached", gist, [table])
