"""Turns the results of a run into findings, and decides which anomalies are of the same sort."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.anomalies import ANOMALIES, failing_option
from quorumquake.checkers.known import are_allowed
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import CRASHES, FAILED, UNKNOWN, Finding
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.panics import SIGNATURE, panic_signature
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.verdicts import leading_first, note_of

WRONG_DATA: Final = "wrong data"
# The checkers whose anomalies are not about the data that TiKV gave to the clients.
_OF_OTHER_MATTERS: Final = frozenset(
    ("client-anomaly", "client-errors", "client-library", "settling", "progress", "upgrade", "recovery", "placement",
     "tikv-backups", "takeover", "panics")
)  # fmt: skip
_SUMMARY: Final = 1_000  # characters
_BACKTRACE: Final = re.compile(r" \[backtrace=.*?(?= \[location=|$)")


def sort_of(anomaly: Anomaly) -> str:
    """Return a phrase that is the same for the anomalies that one bug is likely to cause.

    A lost write shows as a stale read, a lost update or a wrong total, so all wrong data is of one sort.
    """
    if anomaly.name in CRASHES:
        return f"{anomaly.name} {panic_signature(anomaly.about.message)}".rstrip()
    if anomaly.rule:
        return f"{anomaly.name} {anomaly.rule}"
    checkers = ANOMALIES[anomaly.name].checkers if anomaly.name in ANOMALIES else ""
    if checkers == "change-feed":
        return "a wrong change feed"
    if checkers == "schema":  # its episodes are independent, and one run meets several bugs
        return anomaly.about.kind or anomaly.name
    return anomaly.name if checkers in _OF_OTHER_MATTERS or failing_option(anomaly.name) else WRONG_DATA


def anomalies_by_sort(results: Results) -> dict[str, Anomaly]:
    """Return the leading anomaly of each sort. Those that make the run invalid come first, and known ones last."""
    found: dict[str, Anomaly] = {}
    new_rules = [each for each in results.only_reported() if not finding_of(each).match]
    known = [*results.accepted(), *results.only_reported()]
    for anomaly in [*_proved(results), *leading_first(results), *new_rules, *known]:
        found.setdefault(sort_of(anomaly), anomaly)
    return found


def findings_of(results: Results) -> list[Finding]:
    """Return why a run is not valid; nothing if it is valid, or was interrupted without an anomaly.

    An invalid run has one finding for each sort of anomaly, and one more for each known bug among them.
    """
    if results.exit_code in (ExitCode.VALID, ExitCode.INTERRUPTED):
        return []
    found: dict[tuple[str, str], Finding] = {}
    for anomaly in _proved(results):
        finding = finding_of(anomaly)
        found.setdefault((sort_of(anomaly), finding.match), finding)
    if found:
        return list(found.values())
    if results.failure and results.valid is not False:
        return [failure_finding(results.failure)]
    return [_unexplained(results)]


def only_falls_short(verdicts: Iterable[Verdict], asked: Sequence[str]) -> bool:
    """Return whether each verdict that is not valid only lacks operations, faults or time, and saw nothing wrong.

    ``asked`` has the models of the run, which may allow some anomalies.
    """
    undecided = (each for each in verdicts if each.valid is not True)
    return all(
        each.valid == "unknown" and each.shortfall and are_allowed(each.anomalies, each.counts, asked)
        for each in undecided
    )


def reported_findings(results: Results) -> list[Finding]:
    """Return a finding for all that advisory checks have found, and that neither fails the run nor is accepted."""
    return [replace(finding_of(each), only_reported=True) for each in results.only_reported()]


def finding_of(anomaly: Anomaly) -> Finding:
    """Return the finding that this anomaly leads."""
    text = " ".join(anomaly.text.split())
    signature = panic_signature(anomaly.about.message) if anomaly.name in CRASHES else anomaly.rule or ""
    summary = printable(_BACKTRACE.sub("", text), _SUMMARY)
    return Finding(anomaly.name, signature, summary, recognised=anomaly.recognised or None)


def failure_finding(error: str) -> Finding:
    """Return the finding of a trial that ended with this error message."""
    return Finding(FAILED, without_numbers(error)[:SIGNATURE], printable(" ".join(error.split()), _SUMMARY))


def _proved(results: Results) -> list[Anomaly]:
    """Return the anomalies that make a run invalid, the leading one first."""
    names = {each.name for verdict in results.verdicts if verdict.valid is False for each in verdict.anomalies}
    return [each for each in leading_first(results) if each.name in names]


def _unexplained(results: Results) -> Finding:
    """Return the finding of a run that is unknown, or invalid without an explained anomaly."""
    deciding = [each for each in results.verdicts if each.valid == results.valid]
    notes = "; ".join(f"{each.checker}: {note_of(each)}" for each in deciding)
    signature = " ".join([*(each.checker for each in deciding), without_numbers(notes)[:SIGNATURE]])
    # A mistake of a client library makes a run unknown by default.
    labels = {anomaly.recognised or None for each in deciding for anomaly in each.anomalies}
    recognised = labels.pop() if len(labels) == 1 and all(each.anomalies for each in deciding) else None
    name = "anomaly" if results.valid is False else UNKNOWN
    return Finding(name, signature, printable(notes, _SUMMARY), recognised=recognised, doubts=results.doubts())
