"""What the check of a run adds if its clients use a client library of TiKV, which has defects of its own."""

from __future__ import annotations

from quorumquake.checkers.client_library import (
    CLIENT_ANOMALY,
    DroppedWrites,
    FalseFailures,
    StuckLocks,
    blame_client,
    note_origin,
)
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.store.old_reads import count_dropped, dropped_warnings
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.feature import Case, Feature
from quorumquake.workloads.parts.registry import traits_of


class ClientLibrary(Feature):
    """Tells the anomalies of the library from those of TiKV."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.uses_library

    def checkers(self, checkers: list[Checker], case: Case) -> list[Checker]:
        if not case.has_load:
            return checkers
        # The checkers of the bank take into account themselves which writes tikv-client has dropped.
        own = any(each.name == CLIENT_ANOMALY for each in checkers)
        return [*([] if own else [DroppedWrites()]), *checkers, StuckLocks()]

    def amend(self, results: Results, case: Case) -> Results:
        if not case.has_load:
            results.warnings += dropped_warnings(case.of_epochs)
            return results
        count_dropped(case.history, results.verdicts)
        results.warnings += dropped_warnings(results.verdicts) if case.is_whole else []
        if blame_client(case.context)[1]:
            note_origin(results.verdicts)
        elif (errors := FalseFailures(case.history, is_bank=traits_of(case.workload).kind is BANK)).denials:
            results.verdicts.append(case.run_checker(errors))
        return results
