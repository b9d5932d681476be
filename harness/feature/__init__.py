"""The interface through which a feature plugs into a run. Its capability's declaration names it.

- ``base.py`` has ``Feature`` with the common hooks, the ``Features`` of one run, and their view of that ``Run``.
- ``services.py`` has what one feature asks of another by type, and ``rare_hooks.py`` what the run asks of a few.
- ``order.py`` sorts the features by what they declare.
- ``needs.py`` and ``check_case.py`` have the values that the hooks of the plan and of the check exchange.

The plan, the run, each client process and each check make their own objects. So the hooks of a check learn about the
run only from its history and its folder.
"""

from quorumquake.harness.feature.base import BackgroundTask as BackgroundTask
from quorumquake.harness.feature.base import Feature as Feature
from quorumquake.harness.feature.base import Features as Features
from quorumquake.harness.feature.base import NemesisOps as NemesisOps
from quorumquake.harness.feature.base import Phase as Phase
from quorumquake.harness.feature.base import Run as Run
from quorumquake.harness.feature.base import RunState as RunState
from quorumquake.harness.feature.base import StopMode as StopMode
from quorumquake.harness.feature.base import WatchesCluster as WatchesCluster
from quorumquake.harness.feature.base import names_of as names_of
from quorumquake.harness.feature.base import wrapped_store as wrapped_store
from quorumquake.harness.feature.check_case import CheckCase as CheckCase
from quorumquake.harness.feature.needs import AddedFaults as AddedFaults
from quorumquake.harness.feature.needs import ServerNeeds as ServerNeeds
from quorumquake.harness.feature.order import Stage as Stage
from quorumquake.harness.feature.order import in_order as in_order
