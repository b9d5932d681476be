"""What a run stores of the user's deployment, and of the labels of its stores. ``cluster.tikv.topology`` makes both."""

from collections.abc import Mapping
from typing import Annotated, Any, Final

import msgspec

from quorumquake.harness.config.option_types import FILE
from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.errors import UsageError


class Server(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A server: where it is, and the settings that it has besides those of its role."""

    labels: dict[str, str] = {}
    settings: dict[str, Any] = {}


class Deployment(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The content of a file for ``--topology``, without its hosts, paths and secrets.

    Attributes:
        file: the path that the user gave. Nothing reads it again.
        members: the members of PD.
        version: the tag of TiKV's image; empty if the file names none.
        tikv: the settings of all stores.
        pd: the settings of all members.
        tidb: the settings of all TiDB servers.
        tidb_servers: a run has as many of them as ``--tidb`` says.
        tidb_version: the tag of TiDB's image, if the file names another one than ``version``.
        tidb_notes: like ``notes``, but they matter only to a run with TiDB.
        open_labels: the names of labels that the stores get besides PD's location labels. None if the file gives the
            stores their labels itself, as a TiUP topology does.
        notes: a sentence for each way in which this differs from the file.
        auto_sync: PD's table ``replication-mode.dr-auto-sync``; None unless the file turns that mode on.
        store_memory: the bytes to which the file limits its smallest store from outside; 0 without such a limit.
    """

    file: str
    stores: Annotated[list[Server], msgspec.Meta(min_length=1)]
    members: Annotated[list[Server], msgspec.Meta(min_length=1)]
    version: str = ""
    tikv: dict[str, Any] = {}
    pd: dict[str, Any] = {}
    tidb: dict[str, Any] = {}
    tidb_servers: list[Server] = []
    tidb_version: str = ""
    tidb_notes: list[str] = []
    open_labels: list[str] | None = None
    notes: list[str] = []
    auto_sync: dict[str, Any] | None = None
    store_memory: int = 0

    def __str__(self) -> str:
        """The value of ``--topology`` on a command line."""
        return self.file

    def servers(self, tidb: int = 0) -> dict[str, Server]:
        """Return the members, the stores and so many TiDB servers, by the names of their nodes."""
        roles = (("pd", self.members), ("kv", self.stores), ("tidb", [*self.tidb_servers, *[Server()] * tidb][:tidb]))
        return {f"{role}{number}": each for role, servers in roles for number, each in enumerate(servers, start=1)}


class Labels(msgspec.Struct, frozen=True, omit_defaults=True):
    """The labels that the stores of a new cluster get, and what PD makes of them.

    Attributes:
        stores: the labels of each store, by its name.
        keys: PD's ``location-labels``, from the largest place to the smallest.
        level: PD's ``isolation-level``.
        zone_key: the label whose values ``zone-loss`` takes for zones; empty if there is none.
        zones: the zone of each node that has one.
        are_invented: whether the harness chose the values.
        members: the labels of those members of PD and TiDB servers that have some.
    """

    stores: dict[str, dict[str, str]]
    keys: list[str] = []
    level: str = ""
    zone_key: str = ""
    zones: dict[str, str] = {}
    are_invented: bool = False
    members: dict[str, dict[str, str]] = {}


class Sites(msgspec.Struct, frozen=True):
    """The two sites of a new cluster with DR Auto-Sync.

    Attributes:
        settings: PD's table ``replication-mode.dr-auto-sync``, with the label, the names and the counts of the sites.
        first: the nodes of the first site. Each of its stores has a voter of every region.
        second: the other nodes. A store beyond ``dr-replicas`` has learners.
    """

    settings: dict[str, Any]
    first: tuple[str, ...]
    second: tuple[str, ...]

    @property
    def wait_ns(self) -> int:
        """How long PD waits for a lost site before it goes async."""
        return parse_duration(self.settings.get("wait-store-timeout", "1m")) or 0


def _topology(value: Any) -> Deployment | str:
    """Accept a path, or the table in which a scenario or a tally has stored the content of that file."""
    if not isinstance(value, Mapping):
        return value if isinstance(value, Deployment) else FILE.convert(value)
    with UsageError.wrapping(msgspec.ValidationError, "the stored topology is damaged"):
        return msgspec.convert(value, Deployment)


TOPOLOGY: Final = FILE._replace(convert=_topology)
