"""The story of a server that ended by itself: its panic, the backtrace, and the last events of the region."""

import re
from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import instant, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.panic_words import CUT, split_backtrace
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.story.events import region_events, region_lines
from quorumquake.reports.story.faults import split_faults
from quorumquake.reports.story.model import Crash, Story

_BEFORE_NS: Final = 10 * SECOND  # a fault within this time before the crash may have caused it
_EVENTS: Final = 6
_LINES: Final = 40
_LONGEST_FRAME: Final = 700  # characters; the name of a function comes after its generic types
_LONGEST_LINE: Final = 200_000  # characters
_FRAMES: Final = 120  # lines of a backtrace
_ESCAPED_QUOTE: Final = re.compile(r'\\+"')


def add_crash(
    story: Story, end: ServerExit, regions: Sequence[int], faults: Sequence[InjectedFault], logs: NodeLogs | None
) -> None:
    """Fill a story with the evidence on a server's exit. ``regions`` has the region that its message names, if any."""
    panic = _ESCAPED_QUOTE.sub('"', end.cause_line or end.reason)
    story.sentence = f"{end.describe()}{end.describe_end()}."
    frames = _backtrace(end, logs)
    story.crash = Crash(end.node, printable(panic, 1_000), frames)
    if frames and frames[-1].endswith(CUT):
        story.missing.append(f"The backtrace is cut short, because the log of {end.node} with its rest is missing.")
    lines = region_lines(logs, regions, end.time)
    story.logs = lines[-_LINES:]
    story.steps = [event.step(is_central=True) for event in region_events(lines)[-_EVENTS:]]
    recent = in_force(faults, end.time - _BEFORE_NS, end.time)
    story.touching, story.coinciding = split_faults(recent[::-1], regions, [end.node])
    on_node = [fault for fault in recent if end.node in fault.targets and fault.verified]
    losses = [fault for fault in on_node if kind_row(fault.kind).disk == "loses-power"]
    if losses and end.failed_starts:
        when = instant(losses[-1].start_ns)
        story.observed = [f"{end.node} had lost power at {when}, which discards all writes that it had not synced."]
        # A later start that succeeded, or a log that names another cause, speaks against lost data.
        if end.failing and not end.failpoint and (end.names_damage or not end.has_outside_cause):
            story.inferred = [f"{end.node} seems to depend on data that it had not synced to its disk."]
    if not regions:
        story.missing.append("The server's message names no region, so there are no events of one.")


def _whole_line(end: ServerExit, logs: NodeLogs | None) -> list[str]:
    """Return the line of the panic from the server's log, because an exit keeps only the start of a long line."""
    if logs is None or not end.lines or CUT not in end.lines[0]:
        return []
    found = logs.search([end.lines[0].partition(CUT)[0]], end.time + _BEFORE_NS, _LONGEST_LINE)
    return [line.text for node_lines in found if node_lines.node == end.node for line in node_lines.lines[-1:]]


def _backtrace(end: ServerExit, logs: NodeLogs | None) -> list[str]:
    """Return the frames. TiKV logs them in a field of one line; Go and plain Rust print them after the panic."""
    fields = (split_backtrace(line)[1] for line in [*_whole_line(end, logs), *end.lines])
    frames = next(filter(None, fields), end.lines[1:] if end.cause == "crash" else [])
    return [printable(frame.expandtabs(2), _LONGEST_FRAME) for frame in frames[:_FRAMES] if frame.strip()]
