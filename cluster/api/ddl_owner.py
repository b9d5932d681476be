"""The TiDB server that carries out schema changes."""

from typing import Final, Protocol

from quorumquake.cluster.api.faults import Evidence

RESIGN_OWNER: Final = "resign_owner"


class DdlOwners(Protocol):
    """The ability to find the DDL owner and to make it resign. ``Faults`` does not require it."""

    def ddl_owner(self) -> str | None:
        """Return the TiDB that was the owner at the last ``look``. After its death there is none for up to a minute."""
        ...

    async def resign_owner(self, node: str) -> Evidence:
        """Make this owner give up its office. It then stands for election again, behind the other servers."""
        ...
