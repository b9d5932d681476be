"""The roles of the servers in a cluster of TiKV, in the order in which they start and are upgraded."""

from typing import Final, NamedTuple


class ServerRole(NamedTuple):
    """What all servers of a role share.

    Attributes:
        title: its name in a sentence.
        prefix: begins the names of its nodes and of its options, as in ``kv1``, ``--kv`` and ``--kv-image``.
        port: the port for clients.
        status_port: the port of its HTTP API.
        has_data: whether a server keeps data, and so can have a disk.
    """

    title: str
    prefix: str
    port: int
    status_port: int
    has_data: bool = True


ROLES: Final = frozendict({
    "pd": ServerRole("PD", "pd", 2379, 2379),
    "tikv": ServerRole("TiKV", "kv", 20160, 20180),
    "tidb": ServerRole("TiDB", "tidb", 4000, 10080, has_data=False),
})


def role_of_node(node: str) -> str:
    """Return the role of a node that the harness has named, such as ``tikv`` for ``kv2``."""
    return next(name for name, role in ROLES.items() if node.startswith(role.prefix))
