"""Groups the rounds that have equal symptoms, and compares each group with the valid rounds."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.campaigns.rounds.tally import PROGRAMS, Round, Symptom
from quorumquake.harness.check.known_file import general_text
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Anomaly, Results
from quorumquake.harness.history.run_folder import REPORT, SCENARIO
from quorumquake.reports.rounds import RoundsFinding, SharedTrait
from quorumquake.reports.wording import leading_first, note_of

_SIGNATURE: Final = 60  # characters at the start of a message; later ones often quote keys and regions
_SUMMARY: Final = 1_000  # characters
_SOURCE_LINE: Final = re.compile(r"\[location=[^]]+\]")
_BACKTRACE: Final = re.compile(r" \[backtrace=.*?(?= \[location=|$)")
_TRAITS: Final = 6  # the most that a finding names
_FOLDERS_OF_ANOMALY: Final = 10  # different bugs can cause the same anomaly
_FOLDERS_OF_OTHERS: Final = 2


def symptoms_of(results: Results) -> list[Symptom]:
    """Return why a run is not valid; nothing if it is valid, or was interrupted without an anomaly.

    Each different crash is a symptom. Of the anomalies that clients saw, only the leading one is, because one lost
    write breaks many checks.
    """
    if results.exit_code in (ExitCode.VALID, ExitCode.INTERRUPTED):
        return []
    if results.valid is False and results.anomalies():
        proved = {each.name for verdict in results.verdicts if verdict.valid is False for each in verdict.anomalies}
        anomalies = [each for each in leading_first(results) if each.name in proved]
        of_clients = [_anomaly_symptom(each, "") for each in anomalies if each.name not in (CRASH, UNREADABLE)]
        of_servers = {crash_signature(each): each for each in reversed(anomalies) if each.name in (CRASH, UNREADABLE)}
        if symptoms := of_clients[:1] + [_anomaly_symptom(each, text) for text, each in of_servers.items()]:
            return symptoms
    if results.failure and results.valid is not False:
        return [failure_symptom(results.failure)]
    notes = "; ".join(f"{each.checker}: {note_of(each)}" for each in results.verdicts if each.valid == results.valid)
    name = "anomaly" if results.valid is False else "unknown"
    checkers = " ".join(each.checker for each in results.verdicts if each.valid == results.valid)
    return [Symptom(name, f"{checkers} {without_numbers(notes)[:_SIGNATURE]}", printable(notes, _SUMMARY))]


def failure_symptom(error: str) -> Symptom:
    """Return the symptom of a round that ended with this error message."""
    return Symptom("failed", without_numbers(error)[:_SIGNATURE], printable(" ".join(error.split()), _SUMMARY))


def _anomaly_symptom(anomaly: Anomaly, signature: str) -> Symptom:
    text = " ".join(anomaly.explanation.removeprefix(f"{anomaly.name}: ").split())
    return Symptom(anomaly.name, signature, printable(_BACKTRACE.sub("", text), _SUMMARY))


def crash_signature(anomaly: Anomaly) -> str:
    """Return the start of a server's last message without its numbers, and the line of the source that panicked."""
    text = general_text(anomaly)
    return " ".join([anomaly.name, text[:_SIGNATURE], *_SOURCE_LINE.findall(text)])


def _grouped(rounds: Sequence[Round]) -> dict[tuple[str, str], list[Round]]:
    """Return the rounds that have each symptom, by its name and signature."""
    groups: dict[tuple[str, str], list[Round]] = {}
    for each in rounds:
        for symptom in each.symptoms:
            groups.setdefault((symptom.name, symptom.signature), []).append(each)
    return groups


def anomaly_groups(rounds: Sequence[Round]) -> frozenset[tuple[str, str]]:
    """Return the name and the signature of each symptom of the invalid rounds."""
    return frozenset(_grouped([each for each in rounds if each.code == ExitCode.ANOMALY]))


def why_no_data(symptoms: Sequence[Symptom], earlier_groups: frozenset[tuple[str, str]]) -> str:
    """Return why an invalid round keeps no data of its servers; empty if it is the first of a group."""
    if all((each.name, each.signature) in earlier_groups for each in symptoms):
        return "an earlier round of the search had the same finding"
    return ""


def deserves_folder(ended: Round, earlier: Sequence[Round]) -> bool:
    """Return whether a round has a symptom of which the earlier rounds have kept too few run folders."""
    kept = _grouped([each for each in earlier if each.folder])
    most = _FOLDERS_OF_ANOMALY if ended.code == ExitCode.ANOMALY else _FOLDERS_OF_OTHERS
    return any(len(kept.get(key, ())) < most for key in _grouped([ended]))


def findings_of(rounds: Sequence[Round], folder: Path) -> list[RoundsFinding]:
    """Return a finding for each different symptom, anomalies first. ``folder`` is that of the search."""
    valid = [each for each in rounds if each.code == ExitCode.VALID]
    findings = []
    for key, failing in _grouped(rounds).items():
        first = next((each for each in failing if each.folder), failing[0])
        symptom = next(each for each in first.symptoms if (each.name, each.signature) == key)
        report = folder / first.folder / REPORT
        scenario, repeat = _how_to_repeat(first, symptom, folder)
        findings.append(
            RoundsFinding(
                name=symptom.name,
                code=worst_code(each.code for each in failing),
                summary=symptom.summary,
                rounds=sorted(each.number for each in failing),
                shared=shared_traits(failing, valid),
                scenario=scenario,
                repeat=repeat,
                report=str(report) if first.folder and report.exists() else "",
                folders=[str(folder / each.folder) for each in failing if each.folder],
            )
        )
    return sorted(findings, key=lambda finding: finding.code != ExitCode.ANOMALY)


def _how_to_repeat(ended: Round, symptom: Symptom, folder: Path) -> tuple[str, str]:
    """Return the scenario or the program that repeats a round's symptom, and the command; empty if there is none."""
    if not ended.folder or (ended.recipe.workload == PROGRAMS and not symptom.program):
        return "", ""
    file = str(folder / ended.folder / (symptom.program or SCENARIO))
    words = ["fuzz", file, *symptom.cluster_options] if symptom.program else ["run", "--scenario", file]
    return file, shlex.join(["quorumquake", *words])


def shared_traits(failing: Sequence[Round], valid: Sequence[Round]) -> list[SharedTrait]:
    """Return what all failing rounds have and at least half of the valid rounds lack, the rarest first."""
    if not valid:
        return []
    in_failing = Counter(trait for each in failing for trait in _traits(each))
    in_valid = Counter(trait for each in valid for trait in _traits(each))
    shared = [trait for trait, rounds in in_failing.items() if rounds == len(failing)]
    rare = sorted((trait for trait in shared if 2 * in_valid[trait] <= len(valid)), key=lambda trait: in_valid[trait])
    return [SharedTrait(trait, in_valid[trait]) for trait in rare[:_TRAITS]]


def _traits(ended: Round) -> list[str]:
    """Return a phrase for each thing that a round drew or reached. The likelier causes of a finding come first."""
    recipe = ended.recipe
    return [
        f"workload {recipe.workload}",
        *(f"--nemesis {name}" for name in recipe.nemeses),
        *recipe.choices(),
        *(f"fault {state}" for state in ended.faults if state not in recipe.nemeses),
        *(f"reached {row}" for row, times in ended.reached.items() if times),
        *ended.settings,
    ]
