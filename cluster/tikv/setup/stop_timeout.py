"""How long the servers of a new cluster may take to stop."""

from typing import Final

from quorumquake.cluster.hosts.host import STOP_S
from quorumquake.cluster.tikv.setup.layout import store_layers
from quorumquake.harness.config.docker_options import DockerOptions

QUICK_STOP_S: Final = 10


def stop_timeout_s(options: DockerOptions) -> int:
    """Return the seconds from SIGTERM to SIGKILL.

    If one of our layers shortens TiKV's graceful shutdown, a store that still runs after a few seconds is waiting for a
    PD that is down, and would never end by itself.
    """
    servers = (layer.get("server", {}) for layer in store_layers(options).values())
    return QUICK_STOP_S if any("graceful-shutdown-timeout" in server for server in servers) else STOP_S
