"""How many regions a preload has, and whether the machine and the stores have room for it."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorumquake.cluster.tikv.settings.disk_size import room_for
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.harness.config.preload import MOST_REGIONS, Preload
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.system.memory import GB, amount

PER_REPLICA: Final = 200_000  # bytes of memory; each of 500 took about 160 KB on 8.5.8
_SPLIT_SIZE: Final = 96 << 20  # TiKV's default until 8.3; it is larger since
_SPARE: Final = 2 * GB  # of the machine's disk, for the run itself


def with_regions(preload: Preload, settings: Sequence[Table]) -> Preload:
    """Return the preload with enough regions that stores with these settings need not split any. Raises UsageError."""
    split_size = min(parse_size(value_at(each, "coprocessor.region-split-size")) or _SPLIT_SIZE for each in settings)
    needed = -(-preload.size // split_size)
    if needed > MOST_REGIONS:
        raise UsageError(
            f"--preload {preload.text()} would make {needed:,} regions, because these stores split at "
            f"{amount(split_size)}: choose at most {Preload(MOST_REGIONS * split_size).text()}"
        )
    return preload._replace(regions=max(preload.regions, needed))


def require_capacity(preload: Preload, settings: Sequence[Table]) -> None:
    """Raise a UsageError if ``raftstore.capacity`` is too small for a store that has a replica of each region."""
    needed = room_for(preload.size)
    for each in settings:
        if 0 < (capacity := parse_size(value_at(each, "raftstore.capacity")) or 0) < needed:
            raise UsageError(
                f"--preload {preload.text()} needs a raftstore.capacity of {amount(needed)}, and the stores have "
                f"{amount(capacity)}: raise it in --kv-config, or preload less"
            )


def require_space(size: int, replicas: int, folder: Path) -> None:
    """Raise an EnvironmentFailure unless the disk that has this folder, or will have it, can hold all replicas."""
    existing = next(each for each in (folder, *folder.parents) if each.exists())
    free, needed = shutil.disk_usage(existing).free, replicas * size * 11 // 10 + _SPARE
    if free < needed:
        raise EnvironmentFailure(
            f"--preload needs {amount(needed)} for all replicas and the run, but only {amount(free)} are free in "
            f"{existing}: free some space, or preload less"
        )
