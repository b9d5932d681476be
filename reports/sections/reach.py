"""The section on the server events that a run reached."""

from typing import Final

from quorumquake.harness.core.text import listed
from quorumquake.harness.records import reach as rows
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.reports.document.model import Level, Row, Section, Table, Text, folded
from quorumquake.reports.words.reach import row_name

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
