"""``--locks fair``: pessimistic transactions lock as TiDB does with ``tidb_pessimistic_txn_fair_locking``."""

from collections.abc import Callable
from typing import Any, cast

from quorumquake.cluster.api import Store, Txn
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import Feature
from quorumquake.workloads.parts.modes import FAIR, require_client_go


class FairLocks(Feature):
    """Lets TiKV grant a pessimistic lock despite a newer commit, so that a waiting transaction keeps its turn."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.locks == FAIR

    def refuse(self, workload: Workload) -> None:
        if self.spec.library is None:  # a driver says itself whether it can
            require_client_go(self.spec, f"--locks {FAIR}")

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        return cast("Store", FairStore(store))


class FairStore(Layer):
    """A ``Store`` whose pessimistic transactions use fair locking."""

    async def begin(self, *modes: Any, **named: Any) -> Txn:
        """Start a transaction."""
        return await self.inner.begin(*modes, **named, fair=True)
