"""What a search has run of its diff: for the terminal, for CI systems, and for the search's page."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from quorumquake.harness.core.text import count
from quorumquake.harness.records.changed_code import ChangedCode, place
from quorumquake.reports.explore.changed_lines import ChangedFunction, ChangedLines
from quorumquake.reports.terminal.first_screen import FirstScreen, some_of

_NOTHING_TO_RUN: Final = "the diff changes no executable line of the server"
_ON_SCREEN: Final = 3  # functions


class ChangedLinesSection(NamedTuple):
    """The values of ``explore/changed_lines.html.j2``."""

    sentences: list[str]
    heads: list[str]
    rows: list[list[str]]


def announcement(code: ChangedCode) -> str:
    """Say before the first round what the search will measure."""
    if code.why_unmeasured:
        return f"the changed lines are not measured, because {code.why_unmeasured}"
    lines = {(function.path, line.number) for function in code.functions for line in function.lines}
    if not lines:
        return _without_counters(code.without_counters) or _NOTHING_TO_RUN
    return f"the diff has {count(len(lines), 'executable line')} in {count(len(code.functions), 'function')}"


def totals(changed: ChangedLines) -> str:
    """Say how many changed lines ran, or why that is not known."""
    if changed.why_unmeasured:
        return f"the changed lines were not measured, because {changed.why_unmeasured}"
    if not changed.executable:
        return "no changed line was measured" if changed.without_counters else _NOTHING_TO_RUN
    least = "at least " if changed.lost and changed.ran < changed.executable else ""
    return f"{least}{changed.ran:,} of {count(changed.executable, 'executable changed line')} ran"


def changed_facts(changed: ChangedLines) -> dict[str, str]:
    """Return the facts of a search's overview, by their labels. They name each line that did not run."""
    in_part = [
        f"{_named(function)}, without {missed}"
        for function in changed.functions
        if function.has_run and (missed := _missed_lines(function))
    ]
    facts = {
        "diff": "; ".join([totals(changed), *_gaps(changed)]),
        _label(changed): "; ".join(map(_named, changed.not_run)),
        "in part": "; ".join(in_part),
    }
    return {label: text for label, text in facts.items() if text}


def add_changed_lines(screen: FirstScreen, changed: ChangedLines) -> None:
    """Add the totals and the first functions that did not run to the first screen."""
    screen.fact("diff", totals(changed))
    for gap in _gaps(changed):
        screen.notice("warning", gap)
    missed = changed.not_run
    shown = missed if len(missed) <= _ON_SCREEN else missed[: _ON_SCREEN - 1]
    for function in shown:
        screen.fact(_label(changed), f"{function.name} ({place(function.path.rpartition('/')[2], function.line)})")
    if rest := missed[len(shown) :]:
        screen.fact(_label(changed), some_of([function.name for function in rest]))


def changed_section(changed: ChangedLines) -> ChangedLinesSection:
    """Return the part of the search's page. The functions that did not run come first."""
    ordered = sorted(changed.functions, key=lambda function: (function.has_run, not _missed_lines(function)))
    rows = [
        [
            function.name,
            place(function.path, function.line),
            f"{sum(map(bool, function.lines.values()))} of {len(function.lines)}"
            if function.has_run
            else _label(changed),
            _missed_lines(function),
        ]
        for function in ordered
    ]
    return ChangedLinesSection(
        [totals(changed), *_gaps(changed)], ["function", "place", "lines that ran", "missed"], rows
    )


def _label(changed: ChangedLines) -> str:
    return "not seen" if changed.lost else "never ran"


def _named(function: ChangedFunction) -> str:
    return f"{function.name} ({place(function.path, function.line)})"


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
