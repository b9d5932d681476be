"""The values of ``--small-limits``. Their settings are in ``cluster/tikv/config/tikv-small-limits.toml``.

Other limits stay, because a sound cluster could fail with small values. TiKV needs its cache of committed transactions
to recognise a late prewrite, and limits on snapshots and files could stall a replica.
"""

from typing import Any, Final

from quorumquake.harness.config.option_types import NAMES, OptionType

SINGLE_CHANGES: Final = "single-changes"  # the only limit of PD
LIMIT_NAMES: Final = (
    "memory-locks",
    "lock-waits",
    "write-queue",
    "read-queue",
    "bandwidth",
    "caches",
    "compactions",
    "buckets",
    "load-splits",
    "raft-cache",
    "manifests",
    SINGLE_CHANGES,
)
_ALL: Final = "all"


def _listed(value: Any) -> str | None:
    """Return the names in a fixed order, with commas. It spells ``all`` out, so a stored run gains no later limit."""
    names = set(NAMES.convert(value)) if value not in (None, "") else set()
    if not names <= {_ALL, *LIMIT_NAMES}:
        raise ValueError
    return ",".join(name for name in LIMIT_NAMES if name in names or _ALL in names) or None


SMALL_LIMITS: Final = OptionType("a,b", f"all, none, or some of {', '.join(LIMIT_NAMES)}", _listed)
