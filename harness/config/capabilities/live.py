"""The live page of ``--watch`` and of a lab."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup


@dataclass(frozen=True, kw_only=True)
class LiveOptions(OptionGroup):
    """Whether a run writes snapshots for the live page. That changes nothing else, and is not stored."""

    live: bool = False


DECLARATION: Final = Declaration(
    options=LiveOptions,
    features=("harness.live.feature:Live",),
)
