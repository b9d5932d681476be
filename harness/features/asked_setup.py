"""Holds a run to the cluster that its user asked for: limits that the stores met, and replicas in different zones."""

from collections.abc import Iterator
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.small_limits import LIMIT_NAMES
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Feature
from quorumquake.harness.features.reach import ReachWatch
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.records.reach import LIMITS_MET, Reach
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.spec import read_description
from quorumquake.nemesis.network_faults import ZoneLoss

NAME: Final = "setup"


class AskedSetup(Feature):
    """Makes a run unknown if no store met a small limit, or if a zone was lost before PD had spread the replicas."""

    after = (ReachWatch,)  # whose counts it reads

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.docker is not None

    def amend(self, results: Results, case: CheckCase) -> Results:
        if not case.is_whole or case.in_progress or case.folder is None:
            return results
        if reasons := [*self._unmet_limits(results.reach or Reach({})), *self._unspread_zones(case)]:
            results.verdicts.append(Verdict(NAME, "unknown", note="; ".join(reasons), shortfall=True))
        return results

    def _unmet_limits(self, reach: Reach) -> Iterator[str]:
        """Yield a reason unless the stores met each named limit that they count; of ``all``, one is enough."""
        named = self.spec.named_limits
        unmet = [name for name, row in LIMITS_MET.items() if name in named and not reach.counts.get(row)]
        if unmet and (named != LIMIT_NAMES or len(unmet) == len(LIMITS_MET)):
            yield f"no store reported that it met {listed(unmet)} of --small-limits: raise the load, or omit the limit"

    def _unspread_zones(self, case: CheckCase) -> Iterator[str]:
        """Yield a reason if faults hit all stores of a zone that had too many replicas of some regions."""
        described = case.folder and read_description(case.folder)
        crowded = described.get("crowded_zones") if isinstance(described, dict) else None
        labels = self.spec.docker and self.spec.docker.labels
        if not isinstance(crowded, dict) or not labels:
            return
        hits = [
            set(fault.targets)
            for fault in faults_of(case.history)
            if fault.kind == ZoneLoss.kind or f"{labels.zone_key}=" in str(fault.plan.get("on"))
        ]
        for zone, regions in crowded.items():
            stores = {store for store in labels.stores if labels.zones.get(store) == zone}
            if any(stores <= targets for targets in hits):
                yield (
                    f"the zone {zone} was lost, but PD had not moved the replicas of {count(regions, 'region')} out "
                    "of it when the run began: repeat the run, or let your settings allow those moves"
                )
