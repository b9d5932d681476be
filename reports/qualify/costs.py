"""What each failure has cost, beside its limits and the present release."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import Block, Level, Paragraph, Row, Section, Table, Text, Words
from quorumquake.reports.drill.lines import Cell, Line
from quorumquake.reports.qualify.evidence import failures, row_anchor
from quorumquake.reports.qualify.result import Check, Qualification

_COSTS: Final = frozendict({"lost": "payments lost", "down": "writes down", "failed": "payments failed"})
_FURTHER: Final = "further-failures"

type Measured = tuple[Check, Line]


def costs(result: Qualification) -> list[Block]:
    """Return the table of the required failures and of those that went badly, and a sentence on the others."""
    first, others = _parted(result)
    if not first and not others:
        return [Paragraph("Unknown: no drill came to its end.")]
    limits = [limit for check, _ in (*first, *others) if check.drill for limit in check.drill.limits]
    through = ", through TiDB" if any(check.through for check, _ in first) else ""
    caption = [
        "" if any(limit.column != "lost" for limit in limits) else "No --limit on outages was set, so any passes. ",
        Text(
            f"Each figure is a sample from this test{through}. Writes down: until all accounts took payments again."
            " Failed: the share during the failure. ",
            level=Level.SUMMARY,
        ),
    ]
    if others:
        _, worst = max(
            others, key=lambda pair: max((row.down.seconds.least for row in pair[1].rows if row.down), default=0)
        )
        caption += [
            Text(count(len(others), "further failure"), link=f"#{_FURTHER}"),
            f" lost nothing; the longest outage was {worst.cells['down'].text} ({worst.name}).",
        ]
    return [_table(result, first), Paragraph(caption, is_caption=True)]


def further_costs(result: Qualification) -> Section:
    """Return the table of the failures that the first page only sums up."""
    return Section("Further failures", [_table(result, _parted(result)[1])], anchor=_FURTHER, level=Level.SUMMARY)


def _parted(result: Qualification) -> tuple[list[Measured], list[Measured]]:
    first: list[Measured] = []
    others: list[Measured] = []
    for check, line in failures(result):
        if check.topic != "present" and line.cells:
            verdicts = {limit.rows.get(line.name) for limit in (check.drill.limits if check.drill else ())}
            is_plain = verdicts <= {"holds", None} and not any(line.cells[name].mark for name in ("lost", "down"))
            (others if is_plain and not check.is_required else first).append((check, line))
    return first, others


def _table(result: Qualification, measured: Sequence[Measured]) -> Table:
    old = {line.name: line for check, line in failures(result) if check.topic == "present" and line.cells}
    old = old if any(line.name in old for _, line in measured) else {}
    rows = []
    for check, line in measured:
        cells = [_cell(line.cells[column]) for column in _COSTS]
        before = [_cell(old[line.name].cells["down"]) if line.name in old else "-"] if old else []
        rows.append(Row([Text(line.title, link=f"#{row_anchor(check, line)}"), *cells, *before, _limits(check, line)]))
    heads = ["failure", *_COSTS.values(), *([f"down on {result.present}"] if old else []), "limits"]
    return Table(heads, rows, figures=range(1, len(heads) - 1))


def _cell(cell: Cell) -> Words:
    return [Text(cell.text, mark=cell.mark), Text(cell.no_failover, is_aside=True)]


def _limits(check: Check, line: Line) -> Words:
    texts = [
        Text(
            limit.text.rpartition(":")[2].strip() + ("" if verdict == "holds" else f" is {verdict}"),
            mark="good" if verdict == "holds" else "bad" if verdict == "broken" else "unsure",
        )
        for limit in (check.drill.limits if check.drill else ())
        if (verdict := limit.rows.get(line.name))
    ]
    return joined(texts, ", ") or "none"


def joined(texts: Sequence[Words], separator: str) -> list[str | Text]:
    """Return these words one after another, with a separator between them."""
    groups = ([text] if isinstance(text, str | Text) else text for text in texts)
    return [piece for group in groups for piece in (separator, *group)][1:]
