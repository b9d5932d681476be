"""The document of a comparison of two releases. A release manager can sign its page."""

import os
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Final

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
    SAME,
    TOO_FEW,
    WORSE,
    Change,
    ComparedRun,
    Comparison,
    Difference,
    Side,
    UpgradeRuns,
    floor_of,
    percent,
    rounded,
)
from quorumquake.reports.document.model import (
    Block,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Row,
    Section,
    Signature,
    Table,
    Text,
    Words,
    file_link,
    verdict_text,
)
from quorumquake.reports.sections.release_bugs import bug_table
from quorumquake.reports.statistics.measures import THROUGHPUT, UNANSWERED
from quorumquake.reports.upgrade.words import COST_HEADS
from quorumquake.reports.words.release_bugs import method_words

_INTERVALS: Final = (
    "In 99 of 100 comparisons, a change lies within its interval. So B may still be worse by as much as an interval "
    "permits. More runs make it narrower. Latencies cover all planned operations from their planned start; one with "
    ">= rests on operations that gave up or never began."
)
_HEADLINES: Final = frozendict({ExitCode.VALID: "No regression found", ExitCode.ANOMALY: "B is worse than A"})
_COST_HEADLINES: Final = frozendict({
    ExitCode.VALID: "The upgrade costs nothing measurable",
    ExitCode.ANOMALY: "The upgrade has a cost",
})
_HEADS: Final = ("median of the runs", "A", "B", "change", "interval", "")


def comparison_document(comparison: Comparison, page: Path | None = None) -> Document:
    """Return the comparison. Its links lead from ``page`` to the reports of the runs."""
    folder = page.resolve().parent if page else Path.cwd()
    subject = "comparison with and without a rolling upgrade" if comparison.is_cost else "comparison of two releases"
    choices = ("Upgrade", "Do not upgrade") if comparison.is_cost else ("Release B", "Do not release B")
    blocks = [
        Paragraph(_summary(comparison)),
        *(Note("note", note) for note in comparison.notes),
        _table_of_sides(comparison),
        *_bug_facts(comparison),
        _measured(comparison),
        _resources(comparison),
        *_anomalies(comparison),
        _bug_tables(comparison),
        *([_lockstep(comparison.lockstep, folder)] if comparison.lockstep else ()),
        *([_upgrade(comparison.upgrade)] if comparison.upgrade else ()),
        Section("Decision", [Signature(choices)], anchor="approval"),
        _tables_of_runs(comparison, folder),
    ]
    return Document(_headline(comparison), comparison.code, blocks, about=[subject], report=str(page or ""))


def _table_of_sides(comparison: Comparison) -> Table:
    sides = comparison.sides.values()
    names = dict.fromkeys(name for side in sides for name in side.facts)
    rows = [
        Row(["runs", *map(_runs, sides)]),
        *(Row([name, *(side.facts.get(name, "not recorded") for side in sides)]) for name in names),
        Row(["folder", *(side.path for side in sides)]),
    ]
    return Table(["", "A (no upgrade)", "B (upgrade)"] if comparison.is_cost else ["", "A (old)", "B (new)"], rows)


def _measured(comparison: Comparison) -> Section:
    rows = [Row([*cells, verdict_text(state)]) for *cells, state in map(difference_cells, comparison.differences)]
    has_intervals = any(difference.change.low is not None for difference in comparison.differences)
    table = Table(_HEADS, rows, figures=range(1, 5), caption=_INTERVALS if has_intervals else "")
    gist = "Medians of the runs, and by how much that of B differs from that of A."
    return Section("Measured", [table], anchor="numbers", gist=gist)


def _resources(comparison: Comparison) -> Section:
    """Return the median of the runs' peaks for each measure, and how many runs had each advisory finding."""
    sides = comparison.sides.values()
    rows = []
    for measure, words in MEASURES.items():
        peaks = [[run.peaks[measure] for run in side.runs if measure in run.peaks] for side in sides]
        if any(peaks):
            rows.append(Row([f"peak of {words}", *(amount(measure, median(own)) if own else "-" for own in peaks)]))
    for name in sorted({name for side in sides for run in side.runs for name in run.reported}):
        runs = [sum(name in run.reported for run in side.runs) for side in sides]
        rows.append(Row([name, *(count(number, "run") for number in runs)]))
    gist = "The most that a store used in a run, as the median of the runs. Each report has the curves."
    table = Table(["stores; decides no verdict", "A", "B"], rows, figures=[1, 2])
    return Section("Resources", [table], anchor="usage", gist=gist)


def _anomalies(comparison: Comparison) -> Iterator[Section]:
    rows = [Row([row.name, str(row.a), str(row.b), _state(row.state)]) for row in comparison.anomalies]
    table = Table(["anomaly", "seeds of A", "seeds of B", ""], rows, figures=[1, 2])
    yield Section("Anomalies", [table], anchor="anomalies")
    rows = [Row([row.name, str(row.a), str(row.b), str(row.upgrade)]) for row in comparison.known]
    table = Table(["bug", "runs of A", "runs of B", "upgrades"], rows, figures=[1, 2, 3])
    gist = "Bugs that are accepted for now. They do not count as a difference."
    yield Section("Known anomalies", [table], anchor="known", gist=gist)


def _state(state: str) -> Words:
    return state if state == SAME else verdict_text(state)


def _changed_bugs(comparison: Comparison) -> dict[str, list[KnownBug]]:
    """Return the known bugs that the upgrade from A to B fixes or introduces, by the verb for each group."""
    return {
        "fixes": [bug for bug in comparison.mended if bug.is_certain],
        "may fix": [bug for bug in comparison.mended if not bug.is_certain],
        "adds": [bug for bug in comparison.brought if bug.is_certain],
        "may add": [bug for bug in comparison.brought if not bug.is_certain],
    }


def _bug_facts(comparison: Comparison) -> Iterator[Fact]:
    for verb, bugs in _changed_bugs(comparison).items():
        names = [link_label(bug.link) if bug.link.startswith("https://") else f'"{bug.title}"' for bug in bugs]
        yield Fact(verb, listed(names))


def _bug_tables(comparison: Comparison) -> Section:
    tables = [Section(f"The upgrade {verb}", [bug_table(bugs)]) for verb, bugs in _changed_bugs(comparison).items()]
    gist = f'{method_words()} "May" marks a bug whose first release we do not know, or a build that is no release.'
    return Section("Known bugs of the releases", tables, anchor="release-bugs", gist=gist, level=Level.PAGE)


def _lockstep(searches: LockstepSearches, folder: Path) -> Section:
    blocks: list[Block] = [Paragraph(f"{_lockstep_words(searches)} {searches.undecided}")]
    for finding in searches.findings:
        link = file_link(os.path.relpath(finding.report, folder), finding.anchor)
        report = Command("requests", finding.report + (finding.anchor and f"#{finding.anchor}"), link)
        standing = Fact("verdict", Text(_standing(finding), mark="bad" if finding.is_worse else ""))
        blocks.append(Section(finding.signature, [Paragraph(finding.sentence), standing, report]))
    return Section("Changes in lockstep", blocks, anchor="lockstep")


def _upgrade(upgrade: UpgradeRuns) -> Section:
    caption = (
        "Medians of the runs, and the longest outage of all of them. A forced step stopped a store that still led "
        "regions; its latency and outage are left out. Each report has the steps of its run."
    )
    blocks = [
        Paragraph(f"The nodes were replaced one by one while clients worked. {upgrade.path} has {_runs(upgrade)}."),
        Table(COST_HEADS, [Row(node.cells) for node in upgrade.nodes], caption=Text(caption, level=Level.PAGE)),
    ]
    return Section("Upgrade from A to B", blocks, anchor="upgrade")


def _tables_of_runs(comparison: Comparison, folder: Path) -> Section:
    sides = {**comparison.sides, **({"upgrade": comparison.upgrade} if comparison.upgrade else {})}
    heads = ["test", "seed", "verdict", "history", "report"]
    tables = [
        Section(name, [Table(heads, [_run_row(run, folder) for run in side.runs])], gist=_runs(side), fold="closed")
        for name, side in sides.items()
    ]
    gist = "Each report explains its verdict. The SHA-256 identifies the history that was recorded."
    return Section("Runs", tables, anchor="runs", gist=gist, level=Level.PAGE)


def _run_row(run: ComparedRun, folder: Path) -> Row:
    report = Text(Path(run.folder).name, link=file_link(os.path.relpath(Path(run.folder) / REPORT, folder)))
    return Row([
        run.test,
        str(run.seed),
        verdict_text(run.verdict),
        Text(run.history_sha256[:16], is_code=True),
        report,
    ])


def _lockstep_words(searches: LockstepSearches) -> str:
    changes = sum(not finding.broken_by for finding in searches.findings)
    found = {"change": changes, "broken guarantee": len(searches.findings) - changes}
    shown = listed([count(number, noun) for noun, number in found.items() if number]) or "no change"
    return f"A and B got the same single requests in {count(searches.programs, 'program')}, which showed {shown}."


def _standing(finding: LockstepFinding) -> str:
    """Say whether a finding breaks a promise, and whether it counts."""
    promise = f"breaks a guarantee in {finding.broken_by}" if finding.broken_by else "breaks no guarantee"
    return f"{promise}; {'accepted' if finding.accepted else 'B is worse' if finding.is_worse else 'only reported'}"


def _summary(comparison: Comparison) -> str:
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
