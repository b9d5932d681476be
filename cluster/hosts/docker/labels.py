"""The labels of all our objects in Docker. `quorumquake cluster clean` and `down` find them by the first one."""

from typing import Final

CLUSTER: Final = "quorumquake.cluster"
NODE: Final = "quorumquake.node"
ROLE: Final = "quorumquake.role"
PART: Final = "quorumquake.part"  # one of the three below
OPTIONS: Final = "quorumquake.options"  # of the network: the options of the cluster, as JSON
OWNER: Final = "quorumquake.owner"  # of the network: the process that created it
STAYS: Final = "quorumquake.stays"  # of the network: not empty if the cluster may outlive that process

NETWORK_PART: Final = "network"
SERVER_PART: Final = "server"
HELPER_PART: Final = "helper"  # see helper.py
