"""The folder to which stores write their backups, and its faults. Only a cluster with ``--backups`` has it."""

from pathlib import Path
from typing import Final, NamedTuple, Protocol

from quorumquake.cluster.api.faults import Evidence
from quorumquake.harness.core.errors import EnvironmentFailure

DISTURB_STORAGE: Final = "disturb_storage"  # the capability
FLUSH_MS: Final = 10_000  # between two flushes of the log backup; TiKV refuses less
RESOLVE_MS: Final = 1_000  # between two advances of the timestamps that a flush announces


class NoSharedFolder(EnvironmentFailure):
    """The stores cannot get a folder for backups on this machine."""


class BackupFolder(NamedTuple):
    """The two paths of the folder for backups: ``here`` on this machine, and ``in_stores`` in a store's container."""

    here: Path
    in_stores: str


class BackupStorage(Protocol):
    """The ability to disturb one store's access to the folder."""

    async def block_storage(self, node: str, how: str) -> Evidence:
        """Make the folder ``unwritable`` or ``full`` for a store, also after its restart.

        An empty ``how`` restores the folder.
        """
        ...

    async def slow_storage(self, node: str, delay_ms: int) -> Evidence:
        """Delay each file that a store opens in the folder, until the store restarts. 0 ends that."""
        ...
