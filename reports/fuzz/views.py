"""The document of ``quorumquake fuzz``."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from quorumquake.checkers.fuzz.programs import CHECKER
from quorumquake.checkers.fuzz.requests.judge import CHANGE
from quorumquake.harness.config.options import CERTIFICATES
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.fuzz.steps import SUBSCRIBE
from quorumquake.reports.campaigns.cases import known_cases, own_code, search_case
from quorumquake.reports.campaigns.findings import finding_notes, known_notes, leading_finding
from quorumquake.reports.campaigns.listed import new_first
from quorumquake.reports.document.lists import first_names, verified_faults
from quorumquake.reports.document.model import (
    Case,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Paragraph,
    Row,
    Section,
    Table,
    Text,
    facts,
    file_link,
)
from quorumquake.reports.document.screen import REST
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.fuzz.step_table import setting_of, step_table, table_head
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.verdicts import describe_anomaly

_ADVICE: Final = "Search longer with --time-limit. If it stays unknown, read client.log beside the report."
_OF_LOCKSTEP: Final = (
    "Two builds got the same single requests, with the same timestamps. TiKV's guarantees judged each build, and their "
    "answers were compared."
)
_OF_REQUESTS: Final = (
    "Clients sent single requests in a drawn order, with chosen timestamps. Some requests came late or twice. TiKV's "
    "guarantees judged each answer."
)
_OF_CALLS: Final = (
    "Small programs called client-go in a drawn order, while single requests were held or lost. A model of TiKV's "
    "guarantees judged each program."
)


def fuzz_document(result: FuzzResult, *, can_resume: bool = False) -> Document:
    """Return the verdict, the findings with their programs, and what the search has tested."""
    code, findings = ExitCode(result.exit_code), result.listed()
    known = entries_of([result.known])
    anchors = [Path(row.folder).name if row.finding.program else "" for row in new_first(findings)]
    lacks_reason = code == ExitCode.UNKNOWN and not any(row.code == code for row in findings)
    unverified = [kind for kind, times in result.faults.items() if not times]
    method = _OF_LOCKSTEP if result.against else _OF_REQUESTS if result.of_requests else _OF_CALLS
    steps = facts({kind: f"{times:,}" for kind, times in result.steps.items()})
    blocks = [
        Paragraph(method, level=Level.PAGE),
        *leading_finding(findings, code),
        Note("next", _ADVICE if lacks_reason else ""),
        *finding_notes(findings, anchors),
        *known_notes([entry for entry in known if entry.covers]),
        *(Note("warning", warning) for warning in result.warnings),
        Note("warning", first_names(unverified, "no fault was verified of ")),
        *(Note("crash", crash.sentence, level=Level.SUMMARY) for crash in result.loose_crashes()),
        *_facts(result),
        Command("continue", _resume_command(result) if can_resume else ""),
        *(_section(result, finding) for finding in _new_first(result)),
        Section("Steps that succeeded", steps, anchor="steps", gist="by kind", fold="closed", level=Level.PAGE),
    ]
    return Document(
        _headline(result),
        code,
        blocks,
        cases=[*_cases(result), *known_cases(known, 1)],
        about=["fuzz", f"seed {result.seed}"],
        report=str(Path(result.folder) / REPORT),
        footer=REST,
        bugs=[row.finding.recognised for row in findings],
    )


def programs_words(result: FuzzResult) -> str:
    """Say how many programs the search has judged, and in what time."""
    requests = f", with {count(result.requests, 'request')}" if result.of_requests else ""
    return f"{result.judged:,} of {result.drawn:,} judged in {length(round(result.took_s) * SECOND)}{requests}"


def _facts(result: FuzzResult) -> Iterator[Fact]:
    yield Fact("tested", f"TiKV {listed(result.versions) or 'of an unknown version'}, seed {result.seed}")
    yield Fact("cluster", result.cluster, level=Level.SUMMARY)
    if result.against_versions:
        yield Fact("against", f"{result.against}, TiKV {listed(result.against_versions)}")
    median = "" if result.of_requests else f"; the median took {result.median_s:.2f} s"
    yield Fact("programs", [programs_words(result), Text(median, level=Level.SUMMARY)])
    yield Fact("compared", _compared(result))
    yield Fact("ignored", first_names(result.not_compared, after=", which one version may lack"))
    if not result.of_requests:
        yield Fact("faults", verified_faults(result.faults) if result.faults else "none beside the programs")
    if result.subscriptions:
        followed = result.steps.get(SUBSCRIBE, 0)
        yield Fact("feed", f"{followed:,} of {count(result.subscriptions, 'subscription')} judged to the end")
    for number, (error, times) in enumerate(sorted(result.errors.items(), key=lambda pair: -pair[1])):
        yield Fact("not run", f"{count(times, 'time')}: {error}", level=Level.SUMMARY if number else Level.SCREEN)
    yield Fact("not tested", first_names(list(result.left_out)))
    for reason in dict.fromkeys(result.left_out.values()):
        kinds = [kind for kind, why in result.left_out.items() if why == reason]
        yield Fact("left out", f"{listed(kinds)} ({reason})", level=Level.SUMMARY)


def _section(result: FuzzResult, finding: FuzzFinding) -> Section:
    """Return a finding with its program. Only the page has the program of an accepted finding."""
    folder = Path(finding.folder)
    details = Level.PAGE if finding.known else Level.DETAILS
    doubt = f"the machine was crowded ({finding.crowding}), which may have caused this. Repeat it on a calm machine."
    caption = setting_of(finding) + (" The steps with ! show the finding." if finding.violation.steps else "")
    blocks = [
        Paragraph(finding.violation.explanation, level=Level.PAGE if finding.known else Level.SUMMARY),
        Note("no proof", doubt if finding.is_doubted else ""),
        Paragraph(finding.recognised.sentence if finding.recognised else ""),
        Table(table_head(result, finding), list(map(Row, step_table(finding))), caption=caption, level=details),
        Fact("signature", Text(finding.signature, is_code=True)),
        Fact("recurred", finding.frequency),
        Command("repeat", result.repeat_command(finding), level=details),
        Command("Go", str(folder / "main.go"), file_link(f"{folder.name}/main.go"), level=details),
        Command("for --known", "known.toml", file_link(f"{folder.name}/known.toml"), level=Level.PAGE),
    ]
    return Section(_heading(finding), blocks, anchor=folder.name, level=Level.SUMMARY)


def _compared(result: FuzzResult) -> str:
    if not result.against or not result.drawn:
        return ""
    unstable, diverged = (
        f"{programs:,} ({programs / result.drawn:.1%})" for programs in (result.unstable, result.diverged)
    )
    return f"{unstable} dropped as unstable; {diverged} cut short by a change"


def _heading(finding: FuzzFinding) -> str:
    """Return the anomaly in words, and who is to blame."""
    by = " of client-go" if finding.violation.by_library else ""
    doubt = " (unknown: the machine was crowded)" if finding.is_doubted else ""
    return describe_anomaly(finding.anomaly)[0] + by + doubt + (f" (known: {finding.known})" if finding.known else "")


def _headline(result: FuzzResult) -> str:
    """Return the verdict. After an anomaly, it also names the first one, or its panic."""
    causes = [entry for entry in new_first(result.listed()) if entry.code == ExitCode.ANOMALY]
    causes = [cause for cause in causes if cause.finding.name != CHANGE]
    if result.exit_code != ExitCode.ANOMALY or not causes:
        return result.headline
    return f"{result.headline} ({causes[0].label})"


def _resume_command(result: FuzzResult) -> str:
    cluster = [] if result.cluster == "docker" else _access_options(result.cluster_options)
    return command_text("fuzz", "--resume", result.folder, *cluster)


def _access_options(words: list[str]) -> list[str]:
    """Return those options of a cluster that ``--resume`` needs again."""
    names = [f"--{name}" for name in ("cluster", *CERTIFICATES)]
    return [word for at, name in enumerate(words) if name in names for word in words[at : at + 2]]


def _new_first(result: FuzzResult) -> list[FuzzFinding]:
    listed = result.listed()  # it ends with the crashes that have no program
    ordered = new_first(listed)
    pairs = sorted(zip(result.findings, listed, strict=False), key=lambda pair: ordered.index(pair[1]))
    return sorted(
        (finding for finding, _ in pairs), key=lambda finding: (bool(finding.known), finding.anomaly == CHANGE)
    )


def _cases(result: FuzzResult) -> list[Case]:
    """Return tests for CI: one for each finding that is not accepted, by signature, and one for the search itself."""
    failing = [finding for finding in _new_first(result) if finding.exit_code]
    report = str(Path(result.folder) / REPORT)
    cases: dict[str, Case] = {}
    for finding in failing:
        name = finding.signature + (f", {Path(finding.folder).name}" if finding.signature in cases else "")
        known = f"{finding.recognised.sentence} " if finding.recognised else ""
        text = known + finding.violation.explanation
        cases[name] = search_case(name, ExitCode(finding.exit_code), _heading(finding), text, report)
    crashes = [crash.sentence for crash in result.loose_crashes()]
    code = own_code(ExitCode(result.exit_code), [] if crashes else [ExitCode(found.exit_code) for found in failing])
    return [
        *cases.values(),
        replace(search_case(CHECKER, code, result.headline, *crashes, report), took_s=result.took_s),
    ]
