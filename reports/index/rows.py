"""The type of an index's rows, and the row of a run."""

import os
from pathlib import Path
from typing import Any, Final, Literal
from urllib.parse import quote

import msgspec

from quorumquake.checkers.anomalies import rests_on_time
from quorumquake.checkers.incidents.gist import gist_sentence, with_gist
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.history.run_folder import REPORT, RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.formats import Content, Format
from quorumquake.harness.stored.records import unverifiable
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.words.advisory import reported_words, title_of
from quorumquake.reports.words.losses import whole_loss
from quorumquake.reports.words.run_facts import label_words, run_facts
from quorumquake.reports.words.verdicts import anomaly_counts, describe_anomaly, headline, incident_title

# The worst first.
VERDICTS: Final = ("anomaly", "broken limit", "failed", "damaged", "unfinished", "interrupted", "unknown", "valid")
TEXT: Final = 400  # characters of an explanation or a warning
_NAME: Final = 60  # characters of a name from a file


class IndexRow(msgspec.Struct):
    """A run, a drill, a search or a gate in the index.

    Attributes:
        name: the path of its folder, relative to the folder of the index.
        link: the address of its report; empty if it has none.
        verdict: one of ``VERDICTS``.
        sentence: what happened.
        label: the name and the note that the user gave it.
        about: its seed, its faults and so on.
        anomalies: how many it has of each name.
        advice: the command that writes its report, if that is missing.
        findings: the first sentence for each class of its incidents, and for each finding that is only reported.
        facts: see ``run_facts``.
        has_loss: whether it has lost transfers, which TiKV permits.
        is_forgiven: whether it is an unknown round of a valid search.
        gravity: orders the rows of one verdict, the highest first.
        reasons: for a gate, each part that is not valid.
    """

    kind: Literal["gate", "drill", "search", "run"]
    name: str = ""
    link: str = ""
    verdict: str = "damaged"
    sentence: str = ""
    workload: str = ""
    label: str = ""
    about: str = ""
    anomalies: str = ""
    advice: str = ""
    findings: dict[str, str] = {}
    facts: dict[str, str] = {}
    has_loss: bool = False
    is_forgiven: bool = False
    gravity: tuple[bool, ...] = ()
    reasons: list[IndexRow] = []

    def locate(self, folder: Path, base: Path) -> None:
        """Set the name, and the link to the report or the command that writes it."""
        path = folder.relative_to(base).as_posix()
        self.name = base.resolve().name if folder == base else path
        if os.path.isfile(folder / REPORT):  # noqa: PTH113 (it never raises)
            self.link = quote(os.fsencode(f"{path}/{REPORT}"))
        elif self.verdict != "damaged":
            self.advice = command_text("report", str(folder))


def read_for_index(kind: Format, path: Path, type_: Any) -> Any:
    """Read a JSON file. Raise a UsageError with a sentence for its row if that fails."""
    try:
        return kind.load(path, type_)
    except OSError as error:
        raise UsageError(f"Cannot read {path.name}: {error.strerror}") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{path.name} is damaged: {error}") from None


def run_row(folder: RunFolder) -> IndexRow:
    """Return the row of a run, without its name and its link. It reads no history."""
    run = IndexRow("run")
    try:
        spec = read_for_index(SPEC_FILE, folder.spec, Content)
        run.workload = printable(spec.get("workload", ""), _NAME)
        run.facts = run_facts(folder)
        run.label = label_words(run.facts)
        run.about = _about(spec, run.facts)
        results = (
            read_for_index(RESULTS_FILE, folder.results, Results) if os.path.lexists(folder.results) else Results()
        )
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
    if loss := results.permitted_loss():
        run.has_loss = True
        run.sentence += "" if loss in run.sentence else f" {loss}."
        run.findings["Permitted loss"] = f"{loss}."
    run.sentence += f"{reported_words(results)}{_warnings(results)} {unverifiable(folder, results)}".rstrip()
    for finding in results.only_reported():
        sentence = upper_first(printable(finding.explanation.removeprefix(f"{finding.name}: "), TEXT))
        run.findings[f"{upper_first(title_of(finding))}, only reported"] = sentence
    run.anomalies = anomaly_counts(results.counts())
    run.gravity = _gravity(results)
    return run


def _gravity(results: Results) -> tuple[bool, ...]:
    """Put wrong or lost data before crashes and stalls, and then new bugs before known ones."""
    anomalies = results.anomalies()
    harms_data = any(anomaly.name not in CRASHES and not rests_on_time(anomaly.name) for anomaly in anomalies)
    is_new = any(not anomaly.recognised or anomaly.recognised.relation != "matches" for anomaly in anomalies)
    return harms_data or bool(results.permitted_loss()), is_new, bool(results.only_reported() or results.accepted())


def _about(spec: dict[str, Any], facts: dict[str, str]) -> str:
    words = (
        f"seed {spec['seed']}" if "seed" in spec else "",
        facts.get("service") or facts.get("database") or facts.get("cluster"),
        f"planted bug: {spec['bug']}" if spec.get("bug") else "",
        f"faults: {', '.join(_planned_faults(spec)) or 'none'}",
    )
    return printable("; ".join(filter(None, words)), TEXT)


def _planned_faults(spec: dict[str, Any]) -> list[str]:
    """Return the nemeses, the kinds of a scenario's faults, the failures of a drill, and an upgrade."""
    nemeses, written, failures = (_items(spec.get(name)) for name in ("nemesis", "faults", "drill"))
    names = [*nemeses] or [fault.get("kind") for fault in written if isinstance(fault, dict)]
    names += ["a drill's usual failures" if failure == "all" else failure for failure in failures]
    names += ["upgrade"] if spec.get("upgrade_to") else []
    names += ["storm"] if spec.get("workload") == "storm" else []
    return list(dict.fromkeys(str(name) for name in names if name))


def _items(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def _findings(results: Results) -> dict[str, str]:
    """Map the heading of each kind of incident to the sentence of its first incident, or to the whole loss.

    Invalid results without incidents give the heading and the gist of their first anomaly.
    """
    anomalies = results.anomalies()
    whole = whole_loss(results)
    found = {"Lost writes": f"{upper_first(whole)}."} if whole else {}
    for incident in results.incidents:
        found.setdefault(incident_title(incident), with_gist(incident, anomalies).sentence)
    if anomalies and not found and results.valid is False:
        found[describe_anomaly(anomalies[0].name)[0]] = gist_sentence(anomalies[0])
    return found


def _warnings(results: Results) -> str:
    """Return a sentence for each warning of a run, each after a space."""
    return "".join(
        f" {upper_first(warning.name)}: {printable(warning.text, TEXT).rstrip('.')}."
        for warning in warnings_of(results)
    )


def _outcome(results: Results) -> str:
    if results.stage != "judged":
        return "The run still goes on, or it ended before its history was checked."
    if results.failure:
        return upper_first(results.failure)
    notes = [verdict.note.rstrip(".") for verdict in results.verdicts if verdict.valid == "unknown" and verdict.note]
    return f"{headline(results)}{': ' if notes else ''}{printable('; '.join(notes))}."
