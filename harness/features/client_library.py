"""What the check of a run adds if its clients use a client library of TiKV, which has defects of its own."""

from quorumquake.checkers.client_library import (
    CLIENT_ANOMALY,
    DroppedWrites,
    FalseFailures,
    StuckLocks,
    blame_client,
    note_origin,
)
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.register.raw import RawRegisters, RepeatedWrites
from quorumquake.checkers.store.old_reads import count_dropped, dropped_warnings
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.records.results import Results
from quorumquake.workloads.parts.registry import traits_of


class ClientLibrary(Feature):
    """Distinguishes the anomalies that the client library causes from the anomalies of TiKV."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.uses_library

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        mixed = "raw keys and transactions must not share a cluster"
        if not spec.uses_raw:
            if spec.raw_cluster and not spec.keyspace:
                raise UsageError(f"{mixed}: with --raw-cluster, run only the workload raw")
        elif not spec.raw_cluster and not spec.cluster_choice.new_servers:
            raise UsageError(f"{mixed}: use --cluster docker, or add --raw-cluster if this one is for raw keys")
        elif "commit-deadline" in spec.nemesis:
            raise UsageError("--nemesis commit-deadline is for transactions, and the workload raw has none")

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        if not case.has_load or self.spec.uses_raw:
            return checkers
        # The checkers of the bank take into account themselves which writes tikv-client has dropped.
        own = any(each.name == CLIENT_ANOMALY for each in checkers)
        return [*([] if own else [DroppedWrites()]), *checkers, StuckLocks()]

    def amend(self, results: Results, case: CheckCase) -> Results:
        if not case.has_load:
            results.warnings += dropped_warnings(case.of_epochs)
            return results
        if self.spec.uses_raw:  # an anomaly of TiKV, or a doubt, leaves open what the library has added
            if any(each.checker == RawRegisters.name and each.valid is True for each in results.verdicts):
                library = self.spec.library.title if self.spec.library else self.spec.client
                results.verdicts.append(case.run_checker(RepeatedWrites(library)))
            return results
        count_dropped(case.history, results.verdicts)
        if case.is_whole:
            results.warnings += dropped_warnings(results.verdicts)
        if blame_client(case.context)[1]:
            note_origin(results.verdicts)
        elif (errors := FalseFailures(case.history, is_bank=traits_of(case.workload).kind is BANK)).denials:
            results.verdicts.append(case.run_checker(errors))
        return results
