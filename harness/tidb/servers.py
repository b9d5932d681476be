"""The feature of each run that starts TiDB servers."""

from typing import override

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import Feature


class WithTidb(Feature):
    """Refuses the options with which TiDB cannot use the stores."""

    @staticmethod
    @override
    def applies(spec: RunSpec) -> bool:
        return bool(spec.docker and spec.docker.tidb)

    @override
    def refuse(self, workload: Workload) -> None:
        if self.spec.keyspace:
            raise UsageError("TiDB runs outside all keyspaces: omit --keyspace and API version 2, or omit --tidb")
