"""The interface of a check with its own record, such as that of the change feed. See tests/recipes/.

Such a check is a feature that declares four things: its record, its verdict, what it needs of the servers, and its
sections of the report. Bug reports, ``shrink``, ``known``, ``compare`` and the searches follow from these.
"""

from collections import Counter
from typing import Any, ClassVar, NamedTuple, final

from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.record import BinaryRecord, Record, UnusableRecord
from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.core.verdict import Anomaly, Doubt, Validity, Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.history.faults import with_faults
from quorumquake.harness.records.advisory import Advisory
from quorumquake.harness.records.results import Results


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


class Weight(NamedTuple):
    """What a finding does to a run without the option of its check. ``doubt`` says why ``valid`` is unknown."""

    valid: Validity
    doubt: str = ""


class AdvisoryCheck(RecordedCheck):
    """A check whose findings are always shown. With its option, all of them fail the run, or none.

    Attributes:
        name: that of its ``Advisory``.
        option: takes ``report`` or ``fail``. The rows of its anomalies in ``checkers.anomalies`` name it too.
        fails_by_default: whether ``weigh`` decides if the user gives no option. Otherwise the check only reports.
    """

    name: ClassVar[str]
    option: ClassVar[str]
    fails_by_default: ClassVar[bool] = False

    def advise(self, results: Results, case: CheckCase) -> None:
        """Judge the record, which exists, and add the outcome to the results, as ``Results.add_advisory`` does."""
        raise NotImplementedError

    def weigh(self, finding: Anomaly, results: Results, case: CheckCase) -> Weight:
        """Return what a finding does to the verdict by default."""
        del finding, results, case
        return Weight(valid=False)

    @final
    def amend(self, results: Results, case: CheckCase) -> Results:
        """Add the outcome and its verdict. The verdict on the history stands without them."""
        if not self._is_due(case):
            return results
        damage = crash = ""
        try:
            if self.record.exists(case.folder, case.history.attachments):
                self.advise(results, case)
        except UnusableRecord as error:
            damage = f"the check of the {self.name} judged nothing: {error}"
        except Exception as error:  # noqa: BLE001 (the run becomes unknown, unless the check only reports)
            crash = f"the check of the {self.name} crashed: {type(error).__name__}: {printable(str(error))}"
        if crash or damage:
            results.warnings.append(f"{upper_first(crash or damage)}.")
        how = getattr(self.spec, RUN[self.option].field)
        if how == "fail" or (how is None and self.fails_by_default and not self.spec.only_reports):
            if crash:
                results.verdicts.append(Verdict(self.name, "unknown", note=crash, doubts=[Doubt.ERROR_IN_CODE]))
            elif verdict := self._verdict_on(results, case, is_strict=how == "fail", is_damaged=bool(damage)):
                results.verdicts.append(verdict)
        return results

    def _verdict_on(self, results: Results, case: CheckCase, *, is_strict: bool, is_damaged: bool) -> Verdict | None:
        """Return the verdict; None if the user has not asked for one, and nothing speaks against the run."""
        missing = Advisory(self.name, "", why_unjudged=f"the run has no usable {self.record.name}")
        outcome = next((each for each in results.advisories() if each.check == self.name), missing)
        if outcome.why_unjudged:
            is_switched_on = self.switch and getattr(self.spec, RUN[self.switch].field)
            if not is_strict and not is_switched_on:
                return None
            asked = f"--{self.option} fail" if is_strict else f"--{self.switch}"
            note = f"{asked} could judge nothing: {outcome.why_unjudged}"
            return Verdict(self.name, "unknown", note=note, shortfall=not is_damaged)
        weights = [
            (each, Weight(valid=False) if is_strict else self.weigh(each, results, case)) for each in outcome.found
        ]
        proved = [finding for finding, weight in weights if weight.valid is False]
        doubted = [finding for finding, weight in weights if weight.valid == "unknown"]
        counted = proved or doubted
        if not is_strict and not counted:
            return None
        return Verdict(
            self.name,
            valid=False if proved else "unknown" if doubted else True,
            anomalies=with_faults(counted, case.history),
            counts=dict(Counter(each.name for each in counted)),
            note="; ".join(weight.doubt for _, weight in weights if weight.doubt),
            rest="unknown" if proved and doubted else True,
            assumed=outcome.limits,
        )
