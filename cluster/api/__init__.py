"""The interface of every cluster, simulated or real. Code above it does not need to know which one it uses."""

# ruff: noqa: F403

from quorumquake.cluster.api.cluster import *
from quorumquake.cluster.api.combined import CombinedFaults as CombinedFaults
from quorumquake.cluster.api.faults import *
from quorumquake.cluster.api.links import *
from quorumquake.cluster.api.store import *
from quorumquake.harness.history.links import CLIENTS as CLIENTS
