"""The index of a folder with many runs: their verdicts, their incidents in groups, and links to their reports."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec

from quorumquake.checkers.incidents.gist import gist_sentence, with_gist
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.run_folder import (
    FUZZ_RESULT,
    HISTORY,
    REPORT,
    RESULTS,
    SPEC,
    RunFolder,
    open_regular,
    read_regular,
    write_whole,
)
from quorumquake.harness.outcomes.fuzz import FuzzResult
from quorumquake.harness.outcomes.older_sentences import with_facts
from quorumquake.harness.outcomes.trial import verdict_of
from quorumquake.reports import wording
from quorumquake.reports.advisory import reported_words, title_of
from quorumquake.reports.explorer.embed import inline_script
from quorumquake.reports.html import render_page
from quorumquake.reports.run_facts import DATE, merged_facts, run_facts
from quorumquake.reports.run_warnings import warnings_of

INDEX: Final = "index.html"
_SCRIPT: Final = Path(__file__).parent / "templates" / "index.js"
_OWN: Final = b'<meta name="generator" content="quorumquake">'
_VERDICTS: Final = ("anomaly", "failed", "damaged", "unfinished", "interrupted", "unknown", "valid")  # worst first
_NAME: Final = 60  # characters of a name from a file
_TEXT: Final = 400  # characters of an explanation or a warning


class IndexedRun(msgspec.Struct):
    """A run in the index.

    Attributes:
        name: the path of its folder, from that of the index.
        link: the address of its report; empty if it has none.
        verdict: one of ``_VERDICTS``.
        sentence: what happened.
        about: its seed, its faults and so on.
        anomalies: how many it has of each name.
        advice: the command that writes its report, if that is missing.
        findings: the first sentence for each class of its incidents, and for each finding that is only reported.
        facts: see ``run_facts``.
    """

    name: str
    link: str
    verdict: str = "damaged"
    sentence: str = ""
    workload: str = ""
    about: str = ""
    anomalies: str = ""
    advice: str = ""
    findings: dict[str, str] = {}
    facts: dict[str, str] = {}


def find_runs(folder: Path) -> Iterator[RunFolder]:
    """Find the run folders at any depth below ``folder``, also damaged ones. Links such as ``latest`` do not count."""
    for place, folders, files in os.walk(folder):
        own = {SPEC, RESULTS, HISTORY}.intersection(files)
        if len(own) > 1 or (own and "Z-seed" in Path(place).name):  # other tools have files with these names too
            folders.clear()
            yield RunFolder(Path(place))


def write_index(folder: Path, runs: Sequence[RunFolder]) -> Path:
    """Write ``index.html`` into ``folder`` and return its path. It reads no history, and changes no run.

    Raises:
        UsageError: another program has written a file of this name.
        EnvironmentFailure: it cannot be written.
    """
    page = folder / INDEX
    if page.exists() and not _is_own(page):
        raise UsageError(f"{page} exists and is not from quorumquake: move it, or name another folder")
    rows = [*(_read_run(run, folder) for run in runs), *_searches_in_lockstep(folder, runs)]
    write_whole(page, _render(folder.resolve().name, rows).encode())
    return page


def _is_own(page: Path) -> bool:
    try:
        with open_regular(page) as file:
            return _OWN in file.read(1024)
    except OSError:
        return False


def _read_run(folder: RunFolder, base: Path) -> IndexedRun:
    name = folder.path.relative_to(base).as_posix()
    run = IndexedRun(name, quote(os.fsencode(f"{name}/{REPORT}")) if os.path.isfile(folder.report) else "")  # noqa: PTH113 (it never raises)
    try:
        spec = _read(folder.spec, dict[str, Any])
        run.workload = printable(spec.get("workload", ""), _NAME)
        run.facts = run_facts(folder)
        run.about = _about(spec, run.facts)
        results = _read(folder.results, Results) if os.path.lexists(folder.results) else Results()
        results = with_facts(results, folder.results)
    except UsageError as error:
        run.sentence = f"{error}."
        return run
    if results.schema_version > Results().schema_version:
        run.verdict = "unknown"
        run.sentence = "A newer version of quorumquake has written its results."
        return run
    run.verdict = verdict_of(results.exit_code) if results.stage == "judged" else "unfinished"
    run.findings = _findings(results)
    run.sentence = next(iter(run.findings.values()), "") or _outcome(results)
    run.sentence += reported_words(results) + _warnings(results)
    for each in results.only_reported():
        sentence = upper_first(printable(each.explanation.removeprefix(f"{each.name}: "), _TEXT))
        run.findings[f"{upper_first(title_of(each))}, only reported"] = sentence
    run.anomalies = wording.anomaly_counts(results.counts())
    run.advice = "" if run.link else shlex.join(["quorumquake", "report", str(folder.path)])
    return run


def _searches_in_lockstep(base: Path, runs: Sequence[RunFolder]) -> Iterator[IndexedRun]:
    """Yield a row for each search of ``fuzz --against`` that lies beside these runs, as that of a gate does."""
    places = {run.path.parent.parent for run in runs if base not in (run.path, run.path.parent)}
    for file in (file for place in places for file in place.glob(f"fuzz/[0-9]*/{FUZZ_RESULT}")):
        name = file.parent.relative_to(base).as_posix()
        row = IndexedRun(name, quote(os.fsencode(f"{name}/{REPORT}")), workload="lockstep")
        try:
            result = _read(file, FuzzResult)
        except UsageError as error:
            yield msgspec.structs.replace(row, sentence=f"{error}.", workload="fuzz")
            continue
        if result.against:
            row.verdict, row.sentence = verdict_of(result.exit_code), f"{printable(result.headline, _TEXT)}."
            row.about = printable(f"seed {result.seed}; in lockstep with {result.against}")
            row.findings = {
                printable(upper_first(each.title), _TEXT): printable(each.finding.summary, _TEXT)
                for each in result.listed()
                if not each.is_accepted
            }
            yield row


def _read(path: Path, type_: Any) -> Any:
    try:
        return msgspec.json.decode(read_regular(path), type=type_)
    except OSError as error:
        raise UsageError(f"Cannot read {path.name}: {error.strerror}") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{path.name} is damaged: {error}") from None


def _about(spec: dict[str, Any], facts: dict[str, str]) -> str:
    nemeses = spec.get("nemesis")
    faults = ", ".join(map(str, nemeses)) if isinstance(nemeses, list) else ""
    words = (
        f"seed {spec['seed']}" if "seed" in spec else "",
        facts.get("service") or facts.get("database") or facts.get("cluster"),
        f"planted bug: {spec['bug']}" if spec.get("bug") else "",
        f"faults: {faults or 'none'}",
    )
    return printable("; ".join(filter(None, words)))


def _findings(results: Results) -> dict[str, str]:
    """Map the heading of each kind of incident to the sentence of its first incident.

    Invalid results without incidents give the heading and the gist of their first anomaly.
    """
    anomalies = results.anomalies()
    found: dict[str, str] = {}
    for incident in results.incidents:
        is_other = incident.kind == "other" and incident.anomalies
        heading = wording.describe_anomaly(incident.anomalies[0])[0] if is_other else incident.kind.replace("-", " ")
        found.setdefault(printable(upper_first(heading), 2 * _NAME), with_gist(incident, anomalies).sentence)
    if anomalies and not found and results.valid is False:
        found[wording.describe_anomaly(anomalies[0].name)[0]] = gist_sentence(anomalies[0])
    return found


def _warnings(results: Results) -> str:
    """Return a sentence for each warning of a run, each after a space."""
    return "".join(
        f" {upper_first(each.name)}: {printable(each.text, _TEXT).rstrip('.')}." for each in warnings_of(results)
    )


def _outcome(results: Results) -> str:
    if results.stage != "judged":
        return "The run still goes on, or it ended before its history was checked."
    if results.failure:
        return upper_first(results.failure)
    notes = [verdict.note.rstrip(".") for verdict in results.verdicts if verdict.valid == "unknown" and verdict.note]
    return f"{wording.headline(results)}{': ' if notes else ''}{printable('; '.join(notes))}."


def _render(name: str, found: Sequence[IndexedRun]) -> str:
    runs = sorted(found, key=lambda run: (_VERDICTS.index(run.verdict), run.name))
    verdicts = Counter(run.verdict for run in runs)
    groups: dict[str, dict[int, str]] = {}
    for number, run in enumerate(runs):
        for heading, sentence in run.findings.items():
            groups.setdefault(heading, {})[number] = sentence
    groups = dict(sorted(groups.items(), key=lambda group: -len(group[1])))
    workloads = sorted({run.workload for run in runs} - {""})
    script, script_hash = inline_script(_SCRIPT.read_text(encoding="utf-8"))
    return render_page(
        "index",
        *_headline(verdicts),
        name=name,
        facts={key: fact for key, fact in merged_facts(run.facts for run in runs).items() if key == DATE},
        runs=runs,
        verdicts=verdicts,
        groups=groups,
        choices={"verdict": list(verdicts), "workload": workloads, **({"incident": list(groups)} if groups else {})},
        script=script,
        script_hash=script_hash,
    )


def _headline(verdicts: Counter[str]) -> tuple[str, ExitCode]:
    runs = count(verdicts.total(), "run")
    if verdicts["anomaly"]:
        return f"Anomalies found in {verdicts['anomaly']:,} of {runs}", ExitCode.ANOMALY
    if others := verdicts.total() - verdicts["valid"]:
        return f"Unknown: no valid result in {others:,} of {runs}", ExitCode.UNKNOWN
    return f"Valid: {runs}", ExitCode.VALID
