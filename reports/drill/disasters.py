"""The disasters of a drill on its page: what TiKV promised, and the steps of each recovery."""

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import Final

from quorumquake.harness.records.drill.table import Aftermath, Row, RunbookStep
from quorumquake.reports.document.model import Block, Code, Level, Paragraph, Section, Text, file_link
from quorumquake.reports.drill.lines import Line
from quorumquake.reports.drill.reconciliation import RECONCILIATION

_MANUAL: Final = "https://docs.pingcap.com/"
_HOW: Final = (
    "Each disaster had a cluster of its own. The drill made the calls of these commands itself, without a pause."
)


def disaster_section(lines: Sequence[Line]) -> Section:
    """Return the section with the worst run of each disaster; it is empty if none took place."""
    sections = []
    for line in lines:
        worst = max((row for row in line.rows if row.aftermath), key=_harm, default=None)
        if worst and worst.aftermath:
            title = f"{line.title}: its worst run" if line.rows[1:] else line.title
            sections.append(Section(title, list(_blocks(worst.aftermath))))
    blocks = [Paragraph(_HOW), *sections] if sections else []
    return Section("Each disaster, and its recovery", blocks, anchor="disasters", level=Level.PAGE)


def _harm(row: Row) -> tuple[bool, int]:
    return row.state != "measured", row.lost.count if row.lost else 0


def _blocks(after: Aftermath) -> Iterator[Block]:
    source = Text("source" if after.source.startswith(_MANUAL) else "", link=after.source, is_aside=True)
    yield Paragraph([" ".join([*after.moment, after.promise]), source])
    if states := after.states[:-1]:
        changes = "".join(f", {state} from {round(at)}" for at, state in states[1:])
        yield Paragraph(f"PD's states, in seconds since the disaster: {states[0][1]}{changes}.")
    if after.torn:
        file = Text(RECONCILIATION, link=file_link(PurePosixPath(after.folder, RECONCILIATION)))
        yield Paragraph([file, " lists each lost, torn and doubtful payment."])
    for number, step in enumerate(after.runbook, start=1):
        yield from _step(number, step)
    if not after.runbook:
        yield Paragraph("PD changed its state by itself, and needed no operator.")


def _step(number: int, step: RunbookStep) -> Iterator[Block]:
    source = Text("documented", link=step.source, is_aside=True)
    origin = source if step.source.startswith(_MANUAL) else Text("our step", is_aside=True)
    yield Paragraph([
        f"{number}. {step.what}",
        origin,
        Text(f" at {step.at:.0f} s, took {step.took:.1f} s", mark="dim"),
    ])
    yield Code(step.command.splitlines())
    if step.error:
        yield Paragraph(Text(f"This step failed: {step.error}.", mark="bad"))
