"""Collects the facts and the files for a bug report on a finding of ``fuzz``."""

from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.fuzz.programs import CRASH, STUCK
from quorumquake.checkers.fuzz.requests.judge import OF_OTHER
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.options import CERTIFICATES, RUN
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.credentials import REMOVED, without_secrets
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results
from quorumquake.reports.bug_report.facts import Servers, expectation, named_lines, setting_lines, title_start
from quorumquake.reports.bug_report.known_bugs import known_sentences
from quorumquake.reports.bug_report.markdown import IssueFacts
from quorumquake.reports.bug_report.redaction import HIDDEN_CRASH
from quorumquake.reports.bug_report.steps import program_notes
from quorumquake.reports.bug_report.trackers import TIKV, Tracker, library_tracker, server_tracker
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.request_table import SAME
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.fuzz.step_table import setting_of, step_table
from quorumquake.reports.words.verdicts import describe_anomaly

_PLACEHOLDERS: Final = frozendict({f"--{name}": RUN[name].type.metavar for name in CERTIFICATES})


def program_facts(result: FuzzResult, finding: FuzzFinding | None, *, hides_cluster: bool) -> IssueFacts:
    """Return the facts on a finding. If ``finding`` is None, they are about the crashes that no program explains."""
    servers = convert_or(result.servers, Servers, Servers())
    commits = {f"commit of {role}": listed(hashes) for role, hashes in servers.git_hashes.items() if hashes}
    versions = {"TiKV": listed(result.versions), "client-go": result.client or "not recorded", **commits}
    if result.of_requests:
        del versions["client-go"]
    if result.against:
        versions["TiKV of --against"] = listed(result.against_versions)
    anomaly = program_anomaly(finding)
    name = anomaly.name
    loose = result.loose_crashes()
    reasons = [finding.violation.explanation] if finding else [crash.sentence for crash in loose]
    facts = finding.violation.facts if finding else loose[0].facts
    verdict = [describe_anomaly(name)[0], *([HIDDEN_CRASH] if hides_cluster and name == CRASH else reasons)]
    what = [f"{Path(finding.folder).name}/program.json"] if finding else ["--seed", str(result.seed)]
    caller = "single requests" if result.of_requests else "client-go"
    size = count(len(finding.trace.program.steps), "step") if finding else "random programs"
    return IssueFacts(
        versions=named_lines(versions),
        machine=named_lines(servers.machine or {"servers": "not recorded"}),
        command=command_text("fuzz", *what, *_public_options(result.cluster_options)),
        settings=[] if hides_cluster else without_secrets(setting_lines(servers)),
        shrunk=None,
        expected=expectation(Results(), anomaly),
        verdict=without_secrets([*verdict, *([f"It showed {finding.frequency}."] if finding else [])]),
        hides_cluster=hides_cluster,
        program=_program_lines(finding, hides_cluster=hides_cluster) if finding else [],
        title=f"{title_start(name, facts.place if facts and not hides_cluster else '')} in {size} of {caller}",
        known=known_sentences([anomaly]),
        notes=program_notes(result.cluster_options, is_own_cluster=not parse_cluster(result.cluster).new_servers),
    )


def program_anomaly(finding: FuzzFinding | None) -> Anomaly:
    """Return the name and the known bug of a finding as an anomaly; a crash if the finding is None."""
    if finding is None:
        return Anomaly(CRASH, [], "")
    return Anomaly(finding.anomaly, [], "", recognition=finding.recognised or msgspec.UNSET)


def _public_options(words: list[str]) -> list[str]:
    """Return the options of a cluster with placeholders for the paths of certificates."""
    return without_secrets([_PLACEHOLDERS.get(before, word) for before, word in zip(["", *words], words, strict=False)])


def _program_lines(finding: FuzzFinding, *, hides_cluster: bool) -> list[str]:
    """Return the table of a program's steps. Errors may quote the bounds of a cluster's regions."""
    if hides_cluster:
        outcomes = tuple(
            msgspec.structs.replace(outcome, error=outcome.error and REMOVED) for outcome in finding.trace.outcomes
        )
        finding = msgspec.structs.replace(finding, trace=msgspec.structs.replace(finding.trace, outcomes=outcomes))
    table = step_table(finding)
    if finding.trace.program.requests:
        return without_secrets([setting_of(finding), *(line for row in table for line in _request_lines(*row))])
    who, call = (max(len(row[column]) for row in table) for column in (1, 2))
    rows = [f"{row[0]:>3} {row[1]:<{who}} {row[2]:<{call}}  {row[3]}".rstrip() for row in table]
    return without_secrets([setting_of(finding), *rows])


def _request_lines(label: str, who: str, request: str, answer: str, other: str = SAME) -> list[str]:
    lines = [f"{label:>3} {who:<6} {request}", f"{'':10} -> {answer}" if answer else ""]
    if other not in (SAME, ""):
        lines.append(f"{'':10} -> with --against: {other}")
    return [line for line in lines if line]


def program_tracker(result: FuzzResult, finding: FuzzFinding | None) -> Tracker:
    """Return the tracker for a finding. If ``finding`` is None, return it for the crashes that no program explains."""
    if finding is None or finding.anomaly == CRASH:
        crashes = result.all_crashes()
        return server_tracker(crashes[0].facts.node.removesuffix(OF_OTHER), {}) if crashes else TIKV
    if finding.violation.by_library:
        return library_tracker("client-go")
    return TIKV._replace(doubt="client-go") if finding.anomaly == STUCK and not result.of_requests else TIKV
