"""Lets a run in Docker commit as TiDB does, in two phases, asynchronously and in one phase, unless the user chooses."""

from quorumquake.checkers.run.coverage import Coverage, modes_missed
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.text import either
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.feature.services import TriesModes
from quorumquake.harness.records.results import Results
from quorumquake.workloads.parts.modes import MIXED_COMMITS


class AddedCommits(Feature, TriesModes):
    """Makes the ways to commit optional if the harness has chosen them, and warns of those that never happened."""

    optional_modes = MIXED_COMMITS

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.added_commits and spec.commit == MIXED

    def amend(self, results: Results, case: CheckCase) -> Results:
        used = results.details_of(Coverage.name).get("modes", {})
        if case.is_whole and self.spec.operations is None and (missed := modes_missed(used, MIXED_COMMITS)):
            results.warnings.append(f"this run had no {either(missed)}")
        return results
