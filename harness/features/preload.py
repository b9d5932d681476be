"""``--preload``: fills a new cluster before the workload's set-up."""

from collections.abc import Sequence

from quorumquake.cluster.api import PLACE_REPLICAS
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.rare_hooks import PreparesCluster
from quorumquake.harness.history.fault_table import kind_row, nemesis_row
from quorumquake.workloads.parts.registry import traits_of


class Preloading(Feature, PreparesCluster):
    """Lets the cluster fill itself. ``Access.has_preload`` keeps the rest of the run away from these regions."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(spec.preload)

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        if not spec.cluster_choice.new_servers:
            raise UsageError("--preload needs --cluster docker, because it fills only a cluster that the run creates")
        if spec.uses_raw:
            raise UsageError("--preload writes the keys of transactions, which raw keys must not meet: omit it")
        if PLACE_REPLICAS in traits_of(workload).needs:
            raise UsageError(f"the workload {spec.workload} moves and judges all regions: omit --preload")
        kinds = [kind for name in spec.nemesis for kind in nemesis_row(name).kinds]
        kinds += [kind_row(fault.kind) for fault in spec.faults or ()]
        if damages := [kind.name for kind in kinds if kind.disk == "damages"]:
            raise UsageError(f"{damages[0]} replaces a store, which takes too long with --preload: omit one of them")

    async def before_set_up(self, split_keys: Sequence[bytes]) -> None:
        fill = facilities_of(self.run.cluster).preload
        assert fill is not None
        assert self.run.folder is not None
        with self.run.folder.clients.open("ab") as log:
            await fill(split_keys, self.run.watcher.step, log)
