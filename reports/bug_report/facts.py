"""Collects the versions, the machine, the settings and the verdict of a run for its bug report."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.core.text import listed, lower_first
from quorumquake.harness.core.verdict import Anomaly, Results
from quorumquake.harness.history.run_folder import read_if_sound
from quorumquake.reports.bug_report.clean_copy import CleanCopy
from quorumquake.reports.bug_report.markdown import IssueFacts
from quorumquake.reports.real_shrink import SHRUNK, ShrinkResult
from quorumquake.reports.rules import rule_sentence
from quorumquake.reports.run_facts import applied_command, run_facts
from quorumquake.reports.wording import anomaly_counts, describe_anomaly, headline

_RULE_ONLY: Final = "The recorded messages between the stores break that rule. This proves no harm to a client."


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


def issue_facts(copy: CleanCopy, results: Results, anomaly: Anomaly) -> IssueFacts:
    """Return the facts for a bug report that is about this anomaly of the copied run."""
    folder = copy.folder
    described = read_if_sound(folder.spec, _Described) or _Described()
    servers = described.description
    header = {name: fact for name, fact in run_facts(folder).items() if name != "cluster" or not copy.hides_cluster}
    commits = {f"commit of {role}": listed(hashes) for role, hashes in servers.git_hashes.items() if hashes}
    machine = servers.machine or {"servers": "not recorded"}
    counts = [f"{each.checker}: {anomaly_counts(each.counts)}" for each in results.verdicts if each.counts]
    return IssueFacts(
        versions=named_lines(header | commits),
        machine=named_lines(machine | {"clients": described.versions.get("platform", "not recorded")}),
        command=applied_command(read_if_sound(folder.spec, dict[str, Any]) or {}),
        settings=[] if copy.hides_cluster else setting_lines(servers),
        shrunk=read_if_sound(folder.path / SHRUNK, ShrinkResult),
        expected=expectation(results, anomaly),
        verdict=[_RULE_ONLY] if anomaly.rule else [headline(results), *counts, anomaly.explanation],
        broken=results.broken_rules(),
        hides_cluster=copy.hides_cluster,
    )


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
    return [*model, f'No anomaly "{lower_first(heading)}".', *([f"Its definition: {meaning}"] if meaning else [])]
