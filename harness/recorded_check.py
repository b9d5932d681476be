"""The interface of a check with its own record, such as that of the change feed. CONTRIBUTING.md has a recipe.

Such a check is a feature that declares four things: its record, its verdict, what it needs of the servers, and its
sections of the report. Bug reports, ``shrink``, ``known``, ``compare`` and the searches follow from these.
"""

from __future__ import annotations

from collections import Counter
from typing import Any, ClassVar, final

from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.advisory import Advisory
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.record import BinaryRecord, Record, UnusableRecord
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.history.faults import with_faults


class RecordedCheck(Feature):
    """A feature that records during the run, and whose checkers then judge that record, once for the whole run.

    Attributes:
        record: its file in the run folder.
        switch: the flag that turns it on, without dashes; empty if it has none.
        judges_in_progress: whether its anomalies may decide how a run goes on.
    """

    record: ClassVar[Record[Any] | BinaryRecord]
    switch: ClassVar[str] = ""
    judges_in_progress: ClassVar[bool] = False

    def judges(self, case: CheckCase) -> list[Checker]:
        """Return the checkers of the record. Their anomalies fail the run."""
        del case
        return []

    @final
    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Add the ``judges``."""
        return [*checkers, *self.judges(case)] if self._is_due(case) else checkers

    def _is_due(self, case: CheckCase) -> bool:
        return case.is_whole and (self.judges_in_progress or not case.in_progress)


class AdvisoryCheck(RecordedCheck):
    """A check whose findings are only reported, unless its option says ``fail``.

    Attributes:
        name: that of its ``Advisory``.
        option: takes ``report`` or ``fail``. The rows of its anomalies in ``checkers.anomalies`` name it too.
    """

    name: ClassVar[str]
    option: ClassVar[str]

    def advise(self, results: Results, case: CheckCase) -> None:
        """Judge the record, which exists, and add the outcome to the results, as ``Results.add_advisory`` does."""
        raise NotImplementedError

    @final
    def amend(self, results: Results, case: CheckCase) -> Results:
        """Add the outcome, and the verdict if the user wants one. The verdict on the history stands without them."""
        if not self._is_due(case):
            return results
        try:
            if self.record.exists(case.folder, case.history.attachments):
                self.advise(results, case)
        except UnusableRecord as error:
            results.warnings.append(f"The check of the {self.name} judged nothing: {error}.")
        except Exception as error:  # noqa: BLE001 (with ``fail``, the run becomes unknown)
            crash = f"{type(error).__name__}: {printable(str(error))}"
            results.warnings.append(f"The check of the {self.name} crashed: {crash}.")
        if getattr(self.spec, RUN[self.option].field) == "fail":
            results.verdicts.append(self._verdict_on(results, case))
        return results

    def _verdict_on(self, results: Results, case: CheckCase) -> Verdict:
        missing = Advisory(self.name, "", why_unjudged=f"the run has no usable {self.record.name}")
        outcome = next((each for each in results.advisories() if each.check == self.name), missing)
        if outcome.why_unjudged:
            note = f"--{self.option} fail could judge nothing: {outcome.why_unjudged}"
            return Verdict(self.name, "unknown", note=note)
        return Verdict(
            self.name,
            valid=not outcome.found,
            anomalies=with_faults(outcome.found, case.history),
            counts=dict(Counter(each.name for each in outcome.found)),
            rest=True,
            assumed=outcome.limits,
        )
