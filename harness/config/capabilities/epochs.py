"""Epochs: a long run goes on with fresh keys, so that each part of its history stays small."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import check_option
from quorumquake.harness.config.option_types import whole_number


@dataclass(frozen=True, kw_only=True)
class EpochOptions(OptionGroup):
    """When a run begins a new epoch."""

    epoch_size: int | None = check_option(
        None,
        whole_number(10),
        "Operations after which a run goes on with fresh keys; see 'Long runs' in the manual."
        " [default: 1000000, then fewer]",
        off=None,
    )


DECLARATION: Final = Declaration(
    options=EpochOptions,
    features=("harness.epochs.feature:Epochs",),
)
