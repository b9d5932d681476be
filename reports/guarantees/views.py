"""The table of promises, and the document of ``guarantees``."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, Self

from quorumquake.harness.config.option_table import DOCKER
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, lower_first
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.suite import SuiteResult, suite_document
from quorumquake.reports.document.model import (
    Block,
    Case,
    Command,
    Document,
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
from quorumquake.reports.guarantees.result import NOT_APPLICABLE, NOT_TESTED, WITHOUT_FAULTS, GuaranteeRow

PROMISES: Final = "promises"  # the name of the table in a suite
_CODES: Final = frozendict(holds=ExitCode.VALID, broken=ExitCode.ANOMALY)
_STATES: Final[Mapping[str, Literal["passed", "failure", "skipped"]]] = frozendict({
    "holds": "passed",
    "broken": "failure",
    NOT_APPLICABLE: "skipped",
})


class PromiseTable(Conclusion, kw_only=True):
    """The verdict on each promise. The worst one decides, and the table is unknown if none is applicable."""

    rows: list[GuaranteeRow]

    @classmethod
    def of(cls, rows: list[GuaranteeRow]) -> Self:
        """Return the table of these rows."""
        applicable = [row for row in rows if row.verdict != NOT_APPLICABLE]
        code = worst_code(_CODES.get(row.verdict, ExitCode.UNKNOWN) for row in applicable)
        reasons = " ".join(f"{row.name}: {row.reason}" for row in applicable if row.verdict != "holds")
        return cls(code, "", headline(rows), reasons, rows=rows)

    def clause(self) -> str:
        """Name the first broken promise, or count those that hold."""
        return lower_first(self.headline)

    def blocks(self, name: str) -> Sequence[Block]:
        """Return the table, and for the page a section on each promise."""
        del name
        rows = [
            Row(
                [Text(row.promise, link=f"#{row.name}"), row.shown_faults, verdict_text(row.shown_verdict)],
                row.shown_reason,
            )
            for row in self.rows
        ]
        return [Table(["guarantee", "tried to break it", "verdict"], rows), *map(_section, self.rows)]

    def cases(self, name: str) -> Sequence[Case]:
        """Return a test for each promise."""
        return [
            Case(
                f"{name}: {row.name}",
                _STATES.get(row.verdict, "error"),
                row.verdict,
                row.reason,
                output=[row.promise, row.shown_faults],
                group="guarantees",
            )
            for row in self.rows
        ]


def _section(row: GuaranteeRow) -> Section:
    reports = [Text(f"report of {run.replace('/', ' ')}", link=file_link(f"{run}/{REPORT}")) for run in row.runs]
    blocks = [
        Paragraph(verdict_text(row.shown_verdict)),
        Paragraph(row.reason),
        Fact("what clients did", row.attempt),
        Fact("what would break it", row.broken),
        Fact("faults", row.shown_faults if row.runs else ""),
        *(Fact("evidence", report) for report in reports),
    ]
    return Section(row.promise, blocks, anchor=row.name, level=Level.PAGE)


def guarantees_document(
    result: SuiteResult,
    table: PromiseTable,
    options: Mapping[str, Any],
    facts: Mapping[str, str],
    *,
    is_simulated: bool,
) -> Document:
    """Return the document of the suite, with the promises as its headline, and with the next steps.

    ``options`` are those that the user chose; for ``facts`` see ``run_facts``.
    """
    document = suite_document(result)
    tested = [row.name for row in table.rows if row.verdict not in (NOT_TESTED, NOT_APPLICABLE)]
    blocks = [block for block in document.blocks if not isinstance(block, Section)]
    if tested and any(row.verdict == NOT_TESTED for row in table.rows):
        blocks.append(Command("to test the others alone", f"--only {','.join(tested)}"))
    if is_simulated:
        blocks.append(Command("to test a real TiKV", f"{DOCKER} --version TAG"))
    blocks += [block for block in document.blocks if isinstance(block, Section)]
    about = [
        "guarantees of a payment system",
        *(f"{name} {value}" for name, value in options.items()),
        *(f"{name}: {fact}" for name, fact in facts.items()),
    ]
    return dataclasses.replace(document, headline=table.headline, blocks=blocks, about=about)


def headline(rows: Sequence[GuaranteeRow]) -> str:
    """Return a headline for the tested guarantees: the first broken one, or else how many hold."""
    if broken := [row for row in rows if row.verdict == "broken"]:
        more = f" (and {count(len(broken) - 1, 'more guarantee')})" if broken[1:] else ""
        return f"Broken: {broken[0].promise.removesuffix('.')}{more}"
    verdicts = [row.verdict for row in rows if row.verdict != NOT_APPLICABLE]
    if not verdicts:
        return "No guarantee is applicable"
    held = [row for row in rows if row.verdict == "holds"]
    if len(held) == len(verdicts):
        text = "All guarantees hold" if held[1:] else "The guarantee holds"
    else:
        text = f"{len(held)} of {count(len(verdicts), 'guarantee')} {'holds' if len(held) == 1 else 'hold'}"
    if calm := sum(not row.faults for row in held):
        text += f", {calm} without faults" if calm < len(held) else WITHOUT_FAULTS
    untested = verdicts.count(NOT_TESTED)
    return f"{text}; {untested} {NOT_TESTED}" if untested else text
