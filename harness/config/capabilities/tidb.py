"""``--tidb``: TiDB servers on top of the stores. Its options are among the ``DockerOptions``."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=(
        "harness.tidb.clients:SqlClients",
        "harness.tidb.clients:TidbCheck",
        "harness.tidb.panics:Panics",
        "harness.tidb.servers:WithTidb",
    ),
)
