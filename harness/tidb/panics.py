"""Adds the verdict on the panics in the logs of TiDB."""

from typing import override

from quorumquake.checkers.tidb.panics import WORDS, LoggedLine, StatementPanics
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.records.results import Results
from quorumquake.reports.servers.node_logs import NodeLogs


class Panics(Feature):
    """Judges the logs of our own TiDB servers. On a user's cluster, a panic may be that of another application."""

    @staticmethod
    @override
    def applies(spec: RunSpec) -> bool:
        return spec.cluster_choice.own_real_servers

    @override
    def amend(self, results: Results, case: CheckCase) -> Results:
        logs = NodeLogs.open(case.folder) if case.is_whole and case.folder else None
        if logs and (servers := [node for node in logs.nodes if node.startswith("tidb")]):
            lines = (LoggedLine(node, *line) for node in servers for line in logs.all_with(node, WORDS))
            results.verdicts.append(case.run_checker(StatementPanics(lines)))
        return results
