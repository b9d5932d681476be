"""Keeps a stored run from passing if this quorumquake lacks a capability that took part in it."""

from quorumquake.harness.config.capabilities import CAPABILITIES
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.text import listed, printable
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.records.results import Results


class AbsentCapabilities(Feature):
    """Makes the run unknown, because nothing judges the capability's record, and refuses to repeat it."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return not CAPABILITIES.keys() >= set(spec.capabilities)

    def refuse(self, workload: Workload) -> None:
        raise UsageError(self._reason())

    def amend(self, results: Results, case: CheckCase) -> Results:
        if case.is_whole:
            results.verdicts.append(Verdict("capabilities", "unknown", note=self._reason()))
        return results

    def _reason(self) -> str:
        absent = [printable(name) for name in self.spec.capabilities if name not in CAPABILITIES]
        return f"the run had {listed(absent)}, which this quorumquake lacks: use the version that recorded it"
