"""The light load beside the episodes of schema changes, which ``harness/schema/`` plays."""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api import CHANGE_SCHEMAS
from quorumquake.harness.core.errors import require_names
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.records.schema.entries import GROUPS, SCHEMA
from quorumquake.workloads.bank import Bank

REPLACES: Final = "replaces"
_ALL: Final = "all"


class Schema(Bank):
    """Change the schema of tables while they serve a bank (needs Docker and --tidb).

    Its own operations are a small bank on a table that never changes. They show when the cluster serves.

    Attributes:
        named: the groups of changes that the user has asked for; empty for all.
        episode: the number of the episode to repeat; 0 to play one after the other.
    """

    name = SCHEMA
    needs = (CHANGE_SCHEMAS,)
    OPTIONS = (
        WorkloadOption("changes", _ALL, f"the changes to draw, joined by +: {', '.join(GROUPS)}"),
        WorkloadOption("episode", 0, "plays only the episode of this number, again and again"),
        WorkloadOption(REPLACES, "on", "whether REPLACE and upserts run while partitions change", ("on", "off")),
        *(option for option in Bank.OPTIONS if option.name in ("accounts", "total", "max_transfer", "read_share")),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self.named = () if options["changes"] == _ALL else tuple(dict.fromkeys(options["changes"].split("+")))
        require_names("group of changes", self.named, GROUPS)
        self.episode: int = options["episode"]
