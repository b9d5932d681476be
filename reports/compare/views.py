"""A comparison of two releases as text for a terminal, and as a page that a release manager can sign."""

import os
from pathlib import Path
from statistics import median
from typing import Final
from urllib.parse import quote

import msgspec

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import link_label
from quorumquake.harness.core.text import count, duration, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.release_bugs import KnownBug
from quorumquake.harness.records.usage import MEASURES, amount
from quorumquake.reports.campaigns.many_runs import runs_headline
from quorumquake.reports.compare.lockstep import LockstepFinding, LockstepSearches
from quorumquake.reports.compare.result import (
    BETTER,
    MAY_BE_WORSE,
    TOO_FEW,
    WORSE,
    Change,
    Comparison,
    Difference,
    Side,
    UpgradeRuns,
    floor_of,
    percent,
    rounded,
)
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.statistics.measures import THROUGHPUT, UNANSWERED
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.upgrade.words import COST_HEADS
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, bug_rows, method_words

INTERVALS: Final = (
    "In 99 of 100 comparisons, a change lies within its interval. So B may still be worse by as much as an interval "
    "permits. More runs make it narrower. Latencies cover all planned operations from their planned start; one with "
    ">= rests on operations that gave up or never began."
)
_HEADLINES: Final = frozendict({ExitCode.VALID: "No regression found", ExitCode.ANOMALY: "B is worse than A"})
_COST_HEADLINES: Final = frozendict({
    ExitCode.VALID: "The upgrade costs nothing measurable",
    ExitCode.ANOMALY: "The upgrade has a cost",
})
_WIDTHS: Final = (10, 10, 9, 16, 16, 14)  # of the columns of ``COST_HEADS`` on a terminal
_HEADS: Final = ("median of the runs", "A", "B", "change", "interval", "")
_USAGE_HEADS: Final = ("stores; decides no verdict", "A", "B")


def comparison_text(comparison: Comparison, page: Path | None = None) -> str:
    """Return the comparison in at most 80 columns, as far as names permit. ``page`` is where the page was written."""
    text = Page()
    text.verdict(f"{_headline(comparison)} (exit code {int(comparison.code)})", comparison.code)
    text.add(summary(comparison))
    text.blank()
    for name, side in comparison.sides.items():
        _add_side(text, name, side)
    _add_changed_bugs(text, comparison)
    for note in comparison.notes:
        text.add(note, style="yellow")
    text.blank()
    for row in (_HEADS, *map(difference_cells, comparison.differences)):
        label, a, b, change, interval, state = row
        start = f"{label} {a:>{max(36 - len(label), 0)}}"  # a long label may take room that the value leaves
        text.add(f"{start}{b:>10}{change:>7}{interval:>18} {'?' if state == MAY_BE_WORSE else state}".rstrip())
    _add_usage(text, comparison)
    if comparison.known:
        text.blank()
    for known in comparison.known:
        text.entry(
            "known", f"{known.name}: {count(known.a, 'run')} of A, {known.b} of B, {known.upgrade} of the upgrade"
        )
    if comparison.upgrade:
        text.blank()
        text.entry("upgrade", f"{comparison.upgrade.path}: {_runs(comparison.upgrade)}")
        for row in (COST_HEADS, *(node.cells for node in comparison.upgrade.nodes)):
            text.add("".join(f"{cell:<{width}}" for cell, width in zip(row, _WIDTHS, strict=True)).rstrip())
    if explanation := _explain_intervals(comparison):
        text.blank()
        text.add(explanation)
    _add_lockstep(text, comparison.lockstep)
    if page:
        text.blank()
        text.verbatim("page", str(page))
    return text.text().rstrip("\n")


def _add_side(text: Page, name: str, side: Side) -> None:
    text.entry(name, f"{side.path}: {_runs(side)}")
    text.entry("", "; ".join(f"{fact} {value}" for fact, value in side.facts.items() if fact != KNOWN_BUGS))
    if KNOWN_BUGS in side.facts:
        text.entry(KNOWN_BUGS, side.facts[KNOWN_BUGS])


def _changed_bugs(comparison: Comparison) -> dict[str, list[KnownBug]]:
    """Return the known bugs that the upgrade from A to B fixes or introduces, by the heading of each group."""
    changed = {
        "mends": [bug for bug in comparison.mended if bug.is_certain],
        "may mend": [bug for bug in comparison.mended if not bug.is_certain],
        "brings": [bug for bug in comparison.brought if bug.is_certain],
        "may bring": [bug for bug in comparison.brought if not bug.is_certain],
    }
    return {words: bugs for words, bugs in changed.items() if bugs}


def _add_changed_bugs(text: Page, comparison: Comparison) -> None:
    for words, bugs in _changed_bugs(comparison).items():
        names = (link_label(bug.link) if bug.link.startswith("https://") else f'"{bug.title}"' for bug in bugs)
        text.entry(words, listed(list(names)))


def _usage_rows(comparison: Comparison) -> list[tuple[str, ...]]:
    """Return the median of the runs' peaks for each measure, and how many runs had each advisory finding."""
    sides = comparison.sides.values()
    rows = []
    for measure, words in MEASURES.items():
        peaks = [[run.peaks[measure] for run in side.runs if measure in run.peaks] for side in sides]
        if any(peaks):
            rows.append((f"peak of {words}", *(amount(measure, median(values)) if values else "-" for values in peaks)))
    reported = sorted({name for side in sides for run in side.runs for name in run.reported})
    return rows + [
        (name, *(count(sum(name in run.reported for run in side.runs), "run") for side in sides)) for name in reported
    ]


def _add_usage(text: Page, comparison: Comparison) -> None:
    if rows := _usage_rows(comparison):
        text.blank()
        for label, a, b in (_USAGE_HEADS, *rows):
            text.add(f"{label:<32}{a:>8}{b:>8}")


def _add_lockstep(text: Page, searches: LockstepSearches | None) -> None:
    if searches is None:
        return
    text.blank()
    text.entry("lockstep", _lockstep_words(searches))
    for finding in searches.findings:
        text.blank()
        text.add(f"{finding.signature}: {_standing(finding)}", style="bold" if finding.is_worse else "")
        text.add(finding.sentence, indent=2)
        text.verbatim("  report", _table_link(finding.report, finding))


def _lockstep_words(searches: LockstepSearches) -> str:
    changes = sum(not finding.broken_by for finding in searches.findings)
    found = {"change": changes, "broken promise": len(searches.findings) - changes}
    shown = listed([count(number, noun) for noun, number in found.items() if number]) or "no change"
    return f"A and B got the same single requests in {count(searches.programs, 'program')}, which showed {shown}."


def _standing(finding: LockstepFinding) -> str:
    """Say whether a finding breaks a promise, and whether it counts."""
    promise = f"breaks a promise in {finding.broken_by}" if finding.broken_by else "breaks no promise"
    return f"{promise}; {'accepted' if finding.accepted else 'B is worse' if finding.is_worse else 'only reported'}"


def _table_link(report: str, finding: LockstepFinding) -> str:
    return f"{report}#{finding.anchor}" if finding.anchor else report


def summary(comparison: Comparison) -> str:
    """Explain the verdict of a comparison in a sentence or two: what is worse, what is undecided, or neither."""
    if comparison.worse:
        return f"Worse {'with the upgrade' if comparison.is_cost else 'in B'}: {listed(comparison.worse)}."
    if comparison.undecided:
        return " ".join(comparison.undecided)
    new = [finding for finding in comparison.lockstep.findings if not finding.accepted] if comparison.lockstep else []
    review = f" Review {count(len(new), 'finding')} of the search in lockstep." if new else ""
    if comparison.is_cost:
        return f"The upgrade caused no new anomaly, and no number is worse by a relevant amount.{review}"
    return f"B has no new anomaly, and no number is worse by a relevant amount.{review}"


def difference_cells(difference: Difference) -> tuple[str, str, str, str, str, str]:
    """Return the cells of a row: the measure, its values, the change with its interval, and what that means."""
    values = zip((difference.a, difference.b), difference.lower_bounds, strict=True)
    a, b = (_value(difference.measure, value, is_lower_bound=is_lower) for value, is_lower in values)
    state = difference.state if difference.state in (WORSE, BETTER, MAY_BE_WORSE) else ""
    return difference.label, a, b, difference.percent, _interval(difference.change), state


def render_comparison(comparison: Comparison, page: Path) -> str:
    """Return the comparison as HTML. Links to the reports of the runs are relative to ``page``."""
    folder = page.resolve().parent
    sides = {**comparison.sides, **({"upgrade": comparison.upgrade} if comparison.upgrade else {})}
    return render_page(
        "compare/page",
        _headline(comparison),
        comparison.code,
        comparison=comparison,
        summary=summary(comparison),
        intervals=_explain_intervals(comparison),
        facts=_facts(comparison),
        anomalies=[msgspec.structs.astuple(anomaly) for anomaly in comparison.anomalies],
        known=[msgspec.structs.astuple(known) for known in comparison.known],
        changed_bugs={words: bug_rows(bugs) for words, bugs in _changed_bugs(comparison).items()},
        bugs_method=method_words,
        usage_heads=_USAGE_HEADS,
        usage=_usage_rows(comparison),
        cost_heads=COST_HEADS,
        runs={name: (_runs(side), side.runs) for name, side in sides.items()},
        heads=_HEADS,
        rows=[difference_cells(difference) for difference in comparison.differences],
        link=lambda run: os.path.relpath(Path(run.folder) / REPORT, folder),
        lockstep_words=_lockstep_words,
        standing=_standing,
        table_link=lambda finding: _table_link(quote(os.path.relpath(finding.report, folder)), finding),
    )


def _facts(comparison: Comparison) -> list[tuple[str, ...]]:
    """Return table rows of (name, value for A, value for B): the runs, the recorded facts and the folder."""
    sides = comparison.sides.values()
    names = dict.fromkeys(name for side in sides for name in side.facts)
    return [
        ("runs", *map(_runs, sides)),
        *((name, *(side.facts.get(name, "not recorded") for side in sides)) for name in names),
        ("folder", *(side.path for side in sides)),
    ]


def _explain_intervals(comparison: Comparison) -> str:
    return INTERVALS if any(difference.change.low is not None for difference in comparison.differences) else ""


def _headline(comparison: Comparison) -> str:
    return (_COST_HEADLINES if comparison.is_cost else _HEADLINES).get(comparison.code, "The runs show too little")


def _runs(side: Side | UpgradeRuns) -> str:
    return runs_headline([run.verdict for run in side.runs])


def _value(measure: str, value: float, *, is_lower_bound: bool) -> str:
    value = rounded(value)
    if measure == THROUGHPUT:
        return f"{value:,.0f}/s" if value >= 100 else f"{value:.3g}/s"
    sign = ">=" if is_lower_bound else "<=" if value == floor_of(measure) else ""
    return sign + (f"{value * 100:.3g} %" if measure == UNANSWERED else duration(round(value * SECOND)))


def _interval(change: Change) -> str:
    if change.low is None or change.high is None:
        return TOO_FEW
    return f"{percent(change.low)} to {percent(change.high)}"
