"""``--rate auto``: as much load as the cluster can serve, and as check and report can handle afterwards.

Each client starts its next operation as soon as the last one has ended, so the cluster sets the pace. This module
chooses enough clients to keep the cluster busy, a ceiling for the rate, and the bank's spread load. The spec records
them as fixed values, so a replay or a scenario has the same load on every machine.
"""

import bisect
from collections.abc import Collection
from typing import Any, Final, NamedTuple

from quorumquake.harness.check.memory_estimate import REPORT, profile_of
from quorumquake.harness.config.options import RUN, RunOptions
from quorumquake.harness.core.planned import LONG_RUN
from quorumquake.harness.system.memory import GB
from quorumquake.harness.system.tuning import usable_cores
from quorumquake.workloads.parts.epochs import InEpochs
from quorumquake.workloads.parts.registry import make_workload
from quorumquake.workloads.parts.spread_load import SPREAD

CLIENTS_PER_CORE: Final = 8  # clients mostly wait, for locks and for faults
MOST_CLIENTS: Final = 40  # more would mostly wait for each other: the workloads have few keys

# Check and report may take a minute and 2 GB. docs/results.md#speed-and-memory has the measurements.
CHECK_S: Final = 60
CHECK_BYTES: Final = 2 * GB
SECONDS_PER_OPERATION: Final = 100e-6
SECONDS_PER_NUMBER: Final = 1e-6


class ChosenLoad(NamedTuple):
    """The operations per second, the number of clients, and the options of the workload."""

    rate: float
    concurrency: int
    workload_options: dict[str, Any]


def choose_load(options: RunOptions, given_to_workload: Collection[str], *, keeps_concurrency: bool) -> ChosenLoad:
    """Return the load for ``--rate auto``.

    The rate is the highest whose history can still be checked, but at least the default. With ``keeps_concurrency``,
    the number of clients stays as in ``options``. So do the options ``given_to_workload``.
    """
    concurrency = options.concurrency
    if not keeps_concurrency and not options.simulated:  # a simulated run must not depend on the machine
        concurrency = max(concurrency, min(CLIENTS_PER_CORE * usable_cores(), MOST_CLIENTS))
    rate = max(most_operations(options) // options.time_limit_s, RUN["rate"].default)
    spreads = options.workload == "bank" and not options.simulated and "load" not in given_to_workload
    return ChosenLoad(float(rate), concurrency, options.workload_options | ({"load": SPREAD} if spreads else {}))


def most_operations(options: RunOptions) -> int:
    """Estimate how many operations of a run's workload check and report can handle in their time and memory."""
    profile = profile_of(options.workload)
    workload = make_workload(options.workload, options.workload_options, "check")
    weight = workload.weight() if isinstance(workload, InEpochs) else 1

    def is_too_many(operations: int) -> bool:
        extent = profile.extent(operations)
        extent = extent._replace(numbers=extent.numbers * weight)
        seconds = operations * SECONDS_PER_OPERATION + extent.numbers * SECONDS_PER_NUMBER
        return seconds > CHECK_S or profile.cost.of(extent) + REPORT > CHECK_BYTES

    return bisect.bisect_left(range(LONG_RUN), True, key=is_too_many) - 1
