"""The feature through which a system other than TiKV changes the checkers and the results of a run."""

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.records.results import Results
from quorumquake.harness.tested_system import OTHER_SYSTEMS, system_of


class OtherSystem(Feature):
    """Lets the tested system adapt the checkers and the results."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.system_name in OTHER_SYSTEMS

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        return system_of(self.spec).checkers(self.spec, checkers, case)

    def amend(self, results: Results, case: CheckCase) -> Results:
        return system_of(self.spec).amend(self.spec, results, case)
