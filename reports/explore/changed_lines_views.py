"""What a search has run of its diff, as blocks of its document."""

from collections.abc import Iterator
from typing import Final

from quorumquake.harness.core.text import count
from quorumquake.harness.records.changed_code import ChangedCode, place
from quorumquake.reports.document.lists import first_names
from quorumquake.reports.document.model import Block, Fact, Level, Note, Row, Section, Table
from quorumquake.reports.explore.changed_lines import ChangedFunction, ChangedLines

_NOTHING_TO_RUN: Final = "the diff changes no executable line of the server"
_CAVEAT: Final = (
    "A line that ran is not always tested: a store runs some at each start, and a checker may not see what a line does."
)
_ON_SCREEN: Final = 2  # functions with a line of their own


def announcement(code: ChangedCode) -> str:
    """Say before the first round what the search will measure."""
    if code.why_unmeasured:
        return f"the changed lines are not measured, because {code.why_unmeasured}"
    lines = {(function.path, line.number) for function in code.functions for line in function.lines}
    if not lines:
        return _without_counters(code.without_counters) or _NOTHING_TO_RUN
    return f"the diff has {count(len(lines), 'executable line')} in {count(len(code.functions), 'function')}"


def _totals(changed: ChangedLines) -> str:
    """Say how many changed lines ran, or why that is not known."""
    if changed.why_unmeasured:
        return f"the changed lines were not measured, because {changed.why_unmeasured}"
    if not changed.executable:
        return "no changed line was measured" if changed.without_counters else _NOTHING_TO_RUN
    least = "at least " if changed.lost and changed.ran < changed.executable else ""
    return f"{least}{changed.ran:,} of {count(changed.executable, 'executable changed line')} ran"


def changed_blocks(changed: ChangedLines) -> Iterator[Block]:
    """Yield the totals, and each function and line that did not run. The first screen names the first functions."""
    yield Fact("diff", _totals(changed))
    yield from (Note("warning", gap) for gap in _gaps(changed))
    first, rest = changed.not_run[:_ON_SCREEN], changed.not_run[_ON_SCREEN:]
    yield from (Fact(_label(changed), _named(function)) for function in first)
    yield Fact(_label(changed), first_names([function.name for function in rest]))
    for function in changed.functions:
        if function.has_run and (missed := _missed_lines(function)):
            yield Fact("partly ran", f"{_named(function)}, without {missed}", level=Level.SUMMARY)


def changed_section(changed: ChangedLines) -> Section:
    """Return a table of the changed functions. Those that did not run come first."""
    rows = []
    for function in sorted(changed.functions, key=lambda function: (function.has_run, not _missed_lines(function))):
        ran = f"{sum(map(bool, function.lines.values()))} of {len(function.lines)}"
        cells = [function.name, place(function.path, function.line), ran if function.has_run else _label(changed)]
        rows.append(Row([*cells, _missed_lines(function)]))
    table = Table(["function", "place", "lines that ran", "missed"], rows, caption=_CAVEAT)
    return Section("The changed lines", [table], anchor="changed-lines", level=Level.SUMMARY)


def _label(changed: ChangedLines) -> str:
    return "not seen" if changed.lost else "never ran"


def _named(function: ChangedFunction) -> str:
    return f"{function.name} ({place(function.path.rpartition('/')[2], function.line)})"


def _missed_lines(function: ChangedFunction) -> str:
    """Name the changed lines that did not run. They form a range unless a changed line between them ran."""
    ranges: list[list[int]] = [[]]
    for number, times in sorted(function.lines.items()):
        if times:
            ranges.append([])
        else:
            ranges[-1].append(number)
    words = [f"{numbers[0]}-{numbers[-1]}" if len(numbers) > 1 else str(numbers[0]) for numbers in ranges if numbers]
    return f"{'line' if sum(map(len, ranges)) == 1 else 'lines'} {', '.join(words)}" if words else ""


def _gaps(changed: ChangedLines) -> Iterator[str]:
    if changed.lost and changed.functions and changed.ran < changed.executable:
        yield f"the counters of {count(changed.lost, 'store')} are lost, so more lines may have run"
    if changed.without_counters:
        yield _without_counters(changed.without_counters)


def _without_counters(paths: tuple[str, ...]) -> str:
    if not paths:
        return ""
    others = f" and {count(len(paths) - 1, 'other file')}" if paths[1:] else ""
    return f"the build has no counters for {paths[0]}{others}"
