"""``--deep``: a run reaches compactions, snapshots and garbage collection within minutes."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import DOCKER, cluster_option, load_option
from quorumquake.harness.config.option_types import FLAG, NONE, VALUE_SIZE


@dataclass(frozen=True, kw_only=True)
class DeepOptions(OptionGroup):
    """Whether a run is deep, and the parts of a deep run that other runs can have."""

    deep: bool = load_option(
        False,
        FLAG,
        "Reach compactions, snapshots and garbage collection within minutes: use tiny buffers, long values, and mixed "
        "lock, commit and read modes.",
        off=False,
    )
    vary_settings: bool = cluster_option(
        False,
        FLAG,
        "Draw settings of TiKV from the seed; see 'Deep runs' in the manual.",
        needs=DOCKER,
        off=False,
    )
    value_size: str = load_option(
        "", VALUE_SIZE, "Pad values to this size. With mixed, many have about 255 bytes, and some up to 100 KB.", off=""
    )

    @property
    def padded_to(self) -> str:
        """The size of values, in bytes or ``mixed``; empty if they are not padded."""
        return "" if self.value_size == NONE else self.value_size


DECLARATION: Final = Declaration(
    options=DeepOptions,
    features=(
        "harness.deep.cold_keys:ColdKeys",
        "harness.deep.feature:Deep",
        "harness.deep.padding:LongValues",
        "harness.deep.padding:LostValues",
    ),
)
