"""What the readers of TiUP's and TiDB Operator's files have found."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from quorumquake.harness.config.deployment import Server


class Described(NamedTuple):
    """A deployment as its file describes it, still with its paths and secrets.

    Attributes:
        sort: the sort of the file, for users.
        tikv, pd, stores, members, open_labels, store_memory: as in ``Deployment``.
        version, pd_version: the tags of TiKV and PD; empty if the file names none.
        left_out: the names of the other components, and of the limits that the servers do not get.
        has_tls: whether the servers use TLS.
        notes: further sentences for the user.
    """

    sort: str
    tikv: dict[str, Any]
    pd: dict[str, Any]
    stores: list[Server]
    members: list[Server]
    version: str
    pd_version: str
    left_out: Sequence[str]
    has_tls: bool
    open_labels: list[str] | None = None
    notes: Sequence[str] = ()
    store_memory: int = 0
