"""Which runs go on in epochs, and after how many operations."""

from typing import Final, NamedTuple

from quorumquake.harness.config.capabilities.epochs import EpochOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.planned import LONG_RUN

WORKLOADS: Final = ("bank", "append", "rw-register", "register")
MOST: Final = 50_000  # operations of a later epoch
LEAST: Final = 2_000
USUAL_S: Final = 60  # the length of a later epoch if the cluster keeps up with the rate
LONG_S: Final = 600  # from this time limit on, a run is checked while it goes on, and watches its disk


class Sizes(NamedTuple):
    """The number of operations of the first epoch, and of each later one."""

    first: int
    later: int


def why_no_epochs(spec: RunSpec) -> str:
    """Return why the run cannot be split into separately checked parts, however long it is; empty if it can."""
    if spec.workload not in WORKLOADS:
        return f"it is for the workloads {', '.join(WORKLOADS)}"
    if spec.operations is not None:
        return "the scenario has chosen the operations"
    return "the steps of an upgrade are measured on one history" if len(spec.releases) > 1 else ""


def sizes_of(spec: RunSpec, weight: int) -> Sizes:
    """Return the number of operations in the first epoch (a part of a long run), and in each later one.

    Each operation is assumed to be ``weight`` times as large as usual.
    """
    if size := EpochOptions.read(spec).epoch_size:
        return Sizes(size, size)
    seconds = max(USUAL_S, 4 * spec.staleness_s)  # a stale read must not reach back before its epoch
    return Sizes(LONG_RUN, max(min(round(spec.rate * seconds) or MOST, MOST // weight), LEAST))


def is_planned_long(spec: RunSpec) -> bool:
    """Whether the run is planned to be long, so that its history and the disk space are checked while it runs."""
    return spec.time_limit_s >= LONG_S or bool(EpochOptions.read(spec).epoch_size)
