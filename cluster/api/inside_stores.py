"""The abilities to disturb a store from within: its threads, its settings and its files.

Only a cluster that one run creates and removes has them.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Literal, Protocol

import msgspec

from quorumquake.cluster.api.faults import Evidence

# The capabilities.
SLOW_THREADS: Final = "slow_threads"
CHANGE_SETTINGS: Final = "change_settings"
DAMAGE_FILES: Final = "damage_files"

SettingValue = bool | int | str
FileSort = Literal["table", "log", "manifest"]


class Damage(msgspec.Struct, frozen=True):
    """What happens to the files of a store.

    Attributes:
        how: ``flip`` a bit, ``truncate`` or ``remove`` a file, or ``tear`` a write that was never synced.
            ``flip-data`` spares the index and the properties of a table.
        count: how many files it hits at most. ``tear`` hits one file of each log.
        seed: chooses among the files that exist, and the positions in them.
    """

    files: FileSort
    how: str
    count: int = 1
    seed: int = 0


class Threads(Protocol):
    """The ability to slow single threads of a server down."""

    async def slow_threads(self, node: str, pools: Sequence[str], stall_ms: int, stalls: str = "uniform") -> Evidence:
        """Keep stopping one thread at a time, for up to ``stall_ms``; without ``pools``, end that.

        A pool is a regular expression for the beginning of its threads' names. ``stalls`` says how the lengths are
        drawn: ``uniform`` or ``logarithmic``. With ``hold``, all threads of the pools stand still until the end.
        """
        ...


class LiveSettings(Protocol):
    """The ability to change the settings of a store while it runs."""

    async def change_settings(self, node: str, settings: Mapping[str, SettingValue]) -> Evidence:
        """Give the store these values, and all other settings their original ones."""
        ...


class Files(Protocol):
    """The ability to damage the files of a store, and to replace that store."""

    async def damage_files(self, node: str, damage: Damage) -> Evidence:
        """Kill the store, damage its files, and let it try to start."""
        ...

    async def discard_store(self, node: str) -> Evidence:
        """Remove a damaged store from the cluster and delete its files, so that ``start`` brings a new one."""
        ...
