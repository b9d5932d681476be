"""The evidence behind the first page of a qualification: each step, each failure, each known bug."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.known import link_label
from quorumquake.harness.core.text import count, upper_first
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.bug_conditions import Concern
from quorumquake.reports.document.model import (
    Block,
    Bullets,
    Code,
    Fact,
    Level,
    Paragraph,
    Row,
    Section,
    Table,
    Text,
    file_link,
    verdict_text,
)
from quorumquake.reports.drill.detail import detail_blocks
from quorumquake.reports.drill.lines import Line, general_remarks, lines_of
from quorumquake.reports.qualify.result import Check, Qualification, minutes
from quorumquake.reports.words.release_bugs import method_words

BUGS: Final = "known-bugs"
CLUSTER: Final = "cluster"


def anchor_of(check: Check) -> str:
    """Return the anchor of a step's evidence. A step without a run has only its row in the table."""
    return re.sub(r"[^A-Za-z0-9]+", "-", f"{check.topic} {check.name}") if check.runs else "steps"


def row_anchor(check: Check, line: Line) -> str:
    """Return the anchor of a measured failure."""
    return f"{check.topic}-row-{line.name}"


def failures(result: Qualification) -> list[tuple[Check, Line]]:
    """Return the rows of all drills, without their baselines."""
    return [(check, line) for check in result.checks for line in _lines(check)]


def _lines(check: Check) -> list[Line]:
    return lines_of(check.drill.repeats, check.drill.rows)[1:] if check.drill else []


def evidence(result: Qualification) -> Iterator[Section]:
    """Yield all that follows the signature."""
    steps = Table(["step", "verdict", "operations", "verified faults"], list(map(_row, result.checks)), figures=[2])
    yield Section("All steps", [steps], anchor="steps", level=Level.DETAILS)
    concerning = [concern for concern in result.bugs if concern.applies != "no"]
    absent = [concern for concern in result.bugs if concern.applies == "no"]
    if result.bugs:
        others = Section("Bugs that do not apply", [_bug_table(absent)], gist=count(len(absent), "bug"), fold="closed")
        blocks = [Paragraph(method_words(), is_caption=True), _bug_table(concerning), others]
        yield Section("Known bugs of this release", blocks, anchor=BUGS, level=Level.DETAILS)
    for check in result.checks:
        if check.runs:
            blocks, gist = list(_details(check)), f"{check.state}: {check.title}"
            yield Section(check.name, blocks, anchor=anchor_of(check), gist=gist, fold="closed", level=Level.PAGE)
    digests = [Fact(image, Text(digest, is_code=True)) for image, own in result.images.items() for digest in own]
    blocks = [
        Code("\n".join(result.setup).splitlines()),
        *digests,
        Paragraph("The report of each run has all its settings."),
    ]
    yield Section(
        "The tested cluster",
        blocks,
        anchor=CLUSTER,
        gist="its settings, its machine and its images",
        fold="closed",
        level=Level.PAGE,
    )


def _row(check: Check) -> Row:
    kind = "required" if check.is_required else "decides nothing" if check.topic == "present" else ""
    about = ", ".join(filter(None, (check.name, kind, check.through and f"through {check.through}")))
    name = [Text(check.title, link=f"#{anchor_of(check)}" if check.runs else ""), Text(about, is_aside=True)]
    reason = upper_first(check.reason) + (f" It needs about {minutes(check.needs_s)}." if check.needs_s else "")
    if not check.runs:
        return Row([name], f"{upper_first(check.state)}. {reason}")
    return Row([name, verdict_text(check.state), f"{check.operations:,}", check.faults or "none"], reason)


def _details(check: Check) -> Iterator[Block]:
    yield Paragraph([verdict_text(check.state), f". {check.reason}"])
    yield Fact("operations", f"{check.operations:,} succeeded")
    yield Fact("faults", check.faults)
    yield from (
        Fact("limit", limit.sentence) for limit in (*check.limits, *(check.drill.limits if check.drill else ()))
    )
    for run in check.runs:
        link = file_link(f"{run}/{REPORT}") if check.operations or check.state == "failed" else ""
        yield Fact("run", [Text(run, link=link), Text("a folder beside this page", is_aside=True)])
    yield Bullets([*map(upper_first, check.remarks), *(general_remarks(check.drill.repeats) if check.drill else ())])
    for line in _lines(check):
        assert check.drill is not None
        anchor = row_anchor(check, line)
        blocks = (
            detail_blocks(anchor, line, check.drill.repeats) if line.cells else [Paragraph(f"{line.state}: {line.why}")]
        )
        yield Section(line.title, list(blocks), anchor=anchor)


def _bug_table(concerns: Sequence[Concern]) -> Table:
    rows = []
    for concern in concerns:
        bug, source = concern.bug, concern.source
        report = Text(link_label(bug.link), link=bug.link) if bug.link.startswith("https://") else "none upstream"
        needs = concern.needs and f"Needs {concern.needs}{', which your topology lacks' * (concern.applies == 'no')}. "
        around = concern.around and f"Way around: {concern.around} "
        cited = link_label(source) if source.startswith("https://") else f"{source} in quorumquake's manual"
        title = [f"{bug.component}: {bug.title}", Text("" if bug.is_certain else "maybe in this build", is_aside=True)]
        rows.append(
            Row([title, bug.harm, bug.fix or "no fix known", report], source and f"{needs}{around}Source: {cited}.")
        )
    return Table(["bug", "harm", "fix", "report"], rows)
