"""Collects the versions, the machine, the settings and the verdict of a run for its bug report."""

from typing import Final

import msgspec

from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import SCENARIO, read_if_sound
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.spec import SPEC_FILE, spec_content
from quorumquake.reports.bug_report.clean_copy import CleanCopy
from quorumquake.reports.bug_report.known_bugs import known_sentences
from quorumquake.reports.bug_report.markdown import IssueFacts
from quorumquake.reports.bug_report.steps import run_notes
from quorumquake.reports.rules.section import rule_sentence
from quorumquake.reports.shrink.result import SHRUNK, ShrinkResult
from quorumquake.reports.shrink.scripts import SCRIPTS, ShrunkScripts
from quorumquake.reports.words.run_facts import applied_command, run_facts
from quorumquake.reports.words.verdicts import anomaly_counts, describe_anomaly, headline

_RULE_ONLY: Final = "The recorded messages between the stores break that rule. This proves no harm to a client."
_KINDS_IN_TITLE: Final = 2  # with more kinds of faults, a title names none
# The promises that the most common anomalies break.
PROMISES: Final = frozendict({
    "stale-read": "A read returns the newest value that was committed before its timestamp.",
    "non-linearizable": "Each operation takes effect at one moment between its call and its answer.",
    "lost-update": "Of two transactions that read the same version of a key and write that key, at most one commits.",
    "false-failure": "A transaction has no effect if its commit returns a definite failure.",
})


class Servers(msgspec.Struct):
    """The part of a cluster's description that a bug report quotes. Older runs have only some of it."""

    git_hashes: dict[str, list[str]] = {}
    machine: dict[str, str] = {}
    settings: dict[str, list[str]] = {}
    configuration: dict[str, str] = {}
    added_settings: list[str] = []
    varied_settings: list[str] = []


class _Described(msgspec.Struct):
    description: Servers = msgspec.field(default_factory=Servers)
    versions: dict[str, str] = {}


def issue_facts(copy: CleanCopy, spec: RunSpec, results: Results, anomaly: Anomaly) -> IssueFacts:
    """Return the facts for a bug report that is about this anomaly of the copied run."""
    folder = copy.folder
    described = SPEC_FILE.read_if_sound(folder.spec, _Described) or _Described()
    servers = described.description
    header = {name: fact for name, fact in run_facts(folder).items() if name != "cluster" or not copy.hides_cluster}
    commits = {f"commit of {role}": listed(hashes) for role, hashes in servers.git_hashes.items() if hashes}
    machine = servers.machine or {"servers": "not recorded"}
    counts = [f"{verdict.checker}: {anomaly_counts(verdict.counts)}" for verdict in results.verdicts if verdict.counts]
    has_scenario = spec.faults is not None and SCENARIO in copy.names
    scripts = read_if_sound(folder.path / SCRIPTS, ShrunkScripts)
    return IssueFacts(
        versions=named_lines(header | commits),
        machine=named_lines(machine | {"clients": described.versions.get("platform", "not recorded")}),
        command=applied_command(spec_content(folder)),
        settings=[] if copy.hides_cluster else setting_lines(servers),
        shrunk=read_if_sound(folder.path / SHRUNK, ShrinkResult),
        expected=expectation(results, anomaly),
        verdict=[_RULE_ONLY] if anomaly.rule else [headline(results), *counts, anomaly.explanation],
        broken=results.broken_rules(),
        hides_cluster=copy.hides_cluster,
        title=_title(results, anomaly),
        known=known_sentences([anomaly, *results.anomalies(), *results.only_reported()]),
        scripts=scripts,
        script=scripts.of(anomaly) if scripts else None,
        notes=run_notes(spec),
        scenario=folder.scenario.read_text(encoding="utf-8") if has_scenario else "",
    )


def _title(results: Results, anomaly: Anomaly) -> str:
    """Return a title for the issue: the anomaly, the workload, and the kinds of the faults at that time."""
    if anomaly.rule:
        return f"The messages between stores break the rule {anomaly.rule}"
    kinds = list(dict.fromkeys(fault.kind for fault in anomaly.faults or ()))
    faults = (
        f" under {'the faults' if kinds[1:] else 'the fault'} {listed(kinds)}"
        if 0 < len(kinds) <= _KINDS_IN_TITLE
        else ""
    )
    return f"{title_start(anomaly.name, anomaly.about.place)} in the workload {results.workload}{faults}"


def title_start(anomaly: str, place: str) -> str:
    """Return the heading of an anomaly, with the file's name and the line if it has the ``place`` of a panic."""
    return describe_anomaly(anomaly)[0] + (f" at {place.rpartition('/')[2]}" if place else "")


def named_lines(facts: dict[str, str]) -> list[str]:
    """Return a line for each fact."""
    return [f"{name}: {fact}" for name, fact in facts.items()]


def setting_lines(servers: Servers) -> list[str]:
    """Return the settings of the servers that replace their defaults."""
    if servers.settings:
        return [line for role, lines in servers.settings.items() for line in (f"# {role}", *lines)]
    files = [f"# files of {role}: {names}" for role, names in servers.configuration.items()]
    note = "# This run did not record all settings. A server logs them when it starts."
    return [note, *files, *servers.added_settings, *servers.varied_settings]


def expectation(results: Results, anomaly: Anomaly) -> list[str]:
    """Return sentences on the promise that an anomaly breaks."""
    if anomaly.name in (CRASH, UNREADABLE):
        return ["No server ends by itself, and each one starts again from its files."]
    if broken := results.broken_rule_of(anomaly):
        return [rule_sentence(broken)]
    heading, meaning = describe_anomaly(anomaly.name)
    model = [f"The history satisfies {results.claim}."] if results.claim in anomaly.rules_out else []
    promise = PROMISES.get(anomaly.name) or f"The following never happens: {meaning or heading}"
    return [promise, *model]
