"""The interface through which a feature plugs into a run. Its capability's declaration names it.

- ``base.py`` has ``Feature`` with the common hooks, the ``Features`` of one run, and their view of that ``Run``.
- ``services.py`` has what one feature asks of another by type, and ``rare_hooks.py`` what the run asks of a few.
- ``order.py`` sorts the features by what they declare.
- ``needs.py`` and ``check_case.py`` have the values that the hooks of the plan and of the check exchange.

The plan, the run, each client process and each check make their own objects. So the hooks of a check learn about the
run only from its history and its folder.
"""

from quorumquake.harness.feature.base import (
    BackgroundTask,
    Feature,
    Features,
    NemesisOps,
    Phase,
    Run,
    RunState,
    StopMode,
    WatchesCluster,
    names_of,
    wrapped_store,
)
from quorumquake.harness.feature.check_case import CheckCase
from quorumquake.harness.feature.needs import AddedFaults, ServerNeeds
from quorumquake.harness.feature.order import Stage, in_order

__all__ = [
    "AddedFaults",
    "BackgroundTask",
    "CheckCase",
    "Feature",
    "Features",
    "NemesisOps",
    "Phase",
    "Run",
    "RunState",
    "ServerNeeds",
    "Stage",
    "StopMode",
    "WatchesCluster",
    "in_order",
    "names_of",
    "wrapped_store",
]
