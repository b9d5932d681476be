"""The index of a folder: the verdicts of its gates, drills, searches and runs, and links to their reports."""

import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import (
    FUZZ_RESULT,
    HISTORY,
    RESULTS,
    SPEC,
    RunFolder,
    open_regular,
    write_whole,
)
from quorumquake.harness.stored.fuzz import FUZZ_FILE
from quorumquake.reports.campaigns.many_runs import losses_words
from quorumquake.reports.document.page import verdict_html
from quorumquake.reports.drill.result import DRILL_RESULT
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.gate.result import gates_below
from quorumquake.reports.index.campaigns import apply_gates, fuzz_row
from quorumquake.reports.index.rows import VERDICTS, IndexRow, read_for_index, run_row
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.timeline.embed import inline_script
from quorumquake.reports.words.run_facts import DATE, merged_facts

INDEX: Final = "index.html"
_SCRIPT: Final = Path(__file__).with_name("index.js")
_OWN: Final = b'<meta name="generator" content="quorumquake">'
_KINDS: Final = frozendict({"gate": "gates", "drill": "drills", "search": "searches", "run": "runs"})
_RED: Final = frozendict({"anomaly": "with an anomaly", "broken limit": "with a broken limit"})


def find_runs(folder: Path) -> Iterator[RunFolder]:
    """Find the run folders at any depth below ``folder``, also damaged ones. Links such as ``latest`` do not count."""
    return (RunFolder(place) for place, files in _walk(folder) if _is_run(place, files))


def folders_with(folder: Path, *names: str) -> list[Path]:
    """Find the folders at any depth, outside run folders, that have a file with one of these names."""
    return [place for place, files in _walk(folder) if set(names).intersection(files) and not _is_run(place, files)]


def has_rows(folder: Path) -> bool:
    """Return whether a folder has a run, a drill, a search or a gate, so that it can have an index."""
    for place, files in _walk(folder):
        is_search = FUZZ_RESULT in files or ("Z-seed" in place.name and "tally.json" in files)
        if is_search or DRILL_RESULT in files or _is_run(place, files):
            return True
    return any(gates_below(folder))


def _walk(folder: Path) -> Iterator[tuple[Path, list[str]]]:
    for place, folders, files in os.walk(folder):
        if _is_run(Path(place), files):
            folders.clear()
        yield Path(place), files


def _is_run(place: Path, files: list[str]) -> bool:
    own = {SPEC, RESULTS, HISTORY}.intersection(files)
    return len(own) > 1 or bool(own and "Z-seed" in place.name)  # other tools have files with these names too


def write_index(folder: Path, runs: Sequence[RunFolder], campaigns: Mapping[Path, IndexRow] | None = None) -> Path:
    """Write ``index.html`` into ``folder`` and return its path. It reads no history, and changes no run.

    ``campaigns`` has the rows of drills and searches by their folders. Only a higher layer can judge them.

    Raises:
        UsageError: another program has written a file of this name.
        EnvironmentFailure: it cannot be written.
    """
    page = folder / INDEX
    if page.exists() and not _is_own(page):
        raise UsageError(f"{page} exists and is not from quorumquake: move it, or name another folder")
    rows = {run.path: run_row(run) for run in runs}
    rows |= {place: _stored_fuzz_row(place) for place in folders_with(folder, FUZZ_RESULT)}
    rows |= campaigns or {}
    for place, row in rows.items():
        row.locate(place, folder)
        if row.verdict == "unknown" and any(_is_valid_search(rows.get(above)) for above in place.parents):
            row.is_forgiven = True
            row.sentence += " Its search forgives that."
    write_whole(page, _render(folder.resolve().name, [*apply_gates(folder, rows), *rows.values()]).encode())
    return page


def _is_valid_search(row: IndexRow | None) -> bool:
    return row is not None and (row.kind, row.verdict) == ("search", "valid")


def _is_own(page: Path) -> bool:
    try:
        with open_regular(page) as file:
            return _OWN in file.read(1024)
    except OSError:
        return False


def _stored_fuzz_row(folder: Path) -> IndexRow:
    try:
        return fuzz_row(read_for_index(FUZZ_FILE, folder / FUZZ_RESULT, FuzzResult))
    except UsageError as error:
        return IndexRow("search", sentence=f"{error}.", workload="fuzz")


def _worst_first(found: Sequence[IndexRow]) -> list[IndexRow]:
    """Sort by verdict. Within a verdict, put permitted losses first, then campaigns, then the graver rows."""
    rows = sorted(found, key=lambda row: row.name)
    rows.sort(key=lambda row: row.gravity, reverse=True)
    rows.sort(key=lambda row: (VERDICTS.index(row.verdict), not row.has_loss, list(_KINDS).index(row.kind)))
    return rows


def _render(name: str, found: Sequence[IndexRow]) -> str:
    rows = _worst_first(found)
    verdicts = Counter(row.verdict for row in rows if _is_trial(row))  # a gate or a drill only sums up its runs
    groups: dict[str, dict[int, str]] = {}
    for number, row in enumerate(rows):
        for heading, sentence in row.findings.items():
            groups.setdefault(heading, {})[number] = sentence
    groups = dict(sorted(groups.items(), key=lambda group: (rows[min(group[1])].verdict == "valid", -len(group[1]))))
    workloads = sorted({row.workload for row in rows} - {""})
    script, script_hash = inline_script(_SCRIPT.read_text(encoding="utf-8"))
    kinds = [plural for kind, plural in _KINDS.items() if any(row.kind == kind for row in rows)]
    return render_page(
        "index/page",
        *_headline(rows),
        name=name,
        facts={key: fact for key, fact in merged_facts(row.facts for row in rows).items() if key == DATE},
        rows=rows,
        trials=sum(map(_is_trial, rows)),
        kinds=listed(kinds),
        verdicts=verdicts,
        groups=groups,
        choices={
            "verdict": list(dict.fromkeys(row.verdict for row in rows)),
            "workload": workloads,
            **({"incident": list(groups)} if groups else {}),
        },
        state=verdict_html,
        script=script,
        script_hash=script_hash,
    )


def _is_trial(row: IndexRow) -> bool:
    """Return whether a row counts as a run, as a search of ``fuzz`` does in a gate and in ``explore``."""
    return row.kind == "run" or bool(row.workload)


def _headline(rows: Sequence[IndexRow]) -> tuple[str, ExitCode]:
    """Return a headline and a colour that are no better than the worst row. ``rows`` must be sorted, worst first."""
    trials = [row for row in rows if _is_trial(row) and not row.is_forgiven]
    verdicts, runs = Counter(row.verdict for row in trials), count(len(trials), "run")
    bad_campaigns = Counter(
        (row.kind, _RED.get(row.verdict, "without a valid result"))
        for row in rows
        if not _is_trial(row) and row.verdict != "valid"
    )
    bad = listed([f"{count(number, kind, _KINDS[kind])} {words}" for (kind, words), number in bad_campaigns.items()])
    is_red = any(row.verdict in _RED for row in rows)
    remarks = losses_words(sum(row.has_loss for row in trials))
    if forgiven := sum(row.is_forgiven for row in rows):
        remarks += f"; {count(forgiven, 'more run')} unknown and forgiven"
    if verdicts["anomaly"]:
        words = f"Anomalies found in {verdicts['anomaly']:,} of {runs}" + (bad and f"; {bad}")
    elif bad:
        words = f"{'Not valid' if is_red else 'Unknown'}: {bad}; {verdicts['valid']:,} of {runs} valid"
    elif is_red:
        words = f"Not valid: a limit was broken in {verdicts['broken limit']:,} of {runs}"
    elif others := len(trials) - verdicts["valid"]:
        words = f"Unknown: no valid result in {others:,} of {runs}"
    else:
        others_valid = Counter(row.kind for row in rows if not _is_trial(row))
        counts = [count(others_valid[kind], kind, plural) for kind, plural in _KINDS.items() if others_valid[kind]]
        return f"Valid: {listed([*counts, *([runs] if trials else [])])}{remarks}", ExitCode.VALID
    return words + remarks, ExitCode.ANOMALY if is_red else ExitCode.UNKNOWN
