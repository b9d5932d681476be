"""Records in ``machine.jsonl`` how much of the machine went to others, and doubts the verdicts that rest on time."""

import contextlib

from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.crowding import doubt_timed
from quorumquake.checkers.evidence import merge
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import exit_code
from quorumquake.harness.feature import CheckCase, Stage
from quorumquake.harness.features.library_blame import LibraryBlame
from quorumquake.harness.recorded_check import AdvisoryCheck, RecordedCheck
from quorumquake.harness.records.crowding import MACHINE, crowding_in, watching_machine
from quorumquake.harness.records.results import Results


class Crowding(RecordedCheck):
    """Watches the machine of a new cluster in Docker, and sets ``Results.crowding``."""

    stage = Stage.LAST_WORD
    after = (LibraryBlame, AdvisoryCheck)  # which add verdicts
    record = MACHINE
    amends_early = True

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.docker is not None

    def join(self) -> bool:
        self._watch = contextlib.ExitStack()
        return self.run.folder is not None

    def background_task(self, clock: Clock, origin_ns: int) -> None:
        """Begin to watch. A task would end before the waits that follow the last operation."""
        writer = self._watch.enter_context(contextlib.closing(self.run.writer(MACHINE)))
        self._watch.enter_context(watching_machine(writer.add, origin_ns))

    def close(self) -> None:
        self._watch.close()

    def amend(self, results: Results, case: CheckCase) -> Results:
        if case.folder is None or not MACHINE.exists(case.folder, {}):
            return results
        try:
            samples = list(MACHINE.read(case.folder))
        except UnusableRecord as error:
            return replace(results, warnings=[*results.warnings, f"Crowding was not judged: {error}."])
        verdicts = [doubt_timed(verdict, samples) for verdict in results.verdicts]
        if results.valid is False and merge(verdicts) is not False:  # intermediate results have their verdict already
            code = int(exit_code("unknown", interrupted=results.interrupted))
            results = replace(results, valid="unknown", exit_code=code)
        return replace(results, verdicts=verdicts, crowding=crowding_in(samples) or UNSET)
