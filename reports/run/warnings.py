"""The warnings of a run: whatever qualifies its verdict without being a finding."""

from collections.abc import Iterator

from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.fault_proofs import NEVER_VERIFIED
from quorumquake.checkers.run.server_exits import SERVERS
from quorumquake.harness.core.verdict import Doubt
from quorumquake.harness.history.server_exits import equal_failures
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.trial import RunWarning
from quorumquake.reports.document.lists import first_names_text
from quorumquake.reports.words.faults import earlier_outage_words
from quorumquake.reports.words.verdicts import describe_equal, exits_in


def warnings_of(results: Results) -> Iterator[RunWarning]:
    """Yield the warnings of a run, the servers that ended by themselves, and the notes of its checkers."""
    if results.exceeds_assumptions:
        yield RunWarning("warning", "The faults exceeded what the system must survive: an anomaly shows no defect.")
    for warning in results.warnings:
        yield RunWarning("warning", warning)
    if never := results.details_of(Coverage.name).get(NEVER_VERIFIED):
        yield RunWarning("warning", first_names_text(never, "no fault was verified of "))
    if results.valid is not False:
        yield from _exits(results)
    for verdict in results.verdicts:
        has_own_line = verdict.checker in (SERVERS, Coverage.name) or Doubt.NOT_READ_BACK in verdict.doubts
        if verdict.note and verdict.valid is True and not has_own_line:
            yield RunWarning("note", f"{verdict.checker}: {verdict.note}")
    if earlier := earlier_outage_words(results):
        yield RunWarning("note", earlier)
    if results.rules and (limits := results.rules.limits()):
        yield RunWarning("note", f"the rules were checked in part: {'; '.join(limits)}")


def _exits(results: Results) -> Iterator[RunWarning]:
    """Yield the servers that ended by themselves, unless a reason or an accepted bug names them."""
    if any(verdict.checker == SERVERS and verdict.valid == "unknown" for verdict in results.verdicts):
        return
    accepted = results.accepted()
    others = [server_exit for server_exit in exits_in(results) if not any(map(server_exit.is_reported_by, accepted))]
    for equal in equal_failures(others):
        yield RunWarning("server", describe_equal(equal))
