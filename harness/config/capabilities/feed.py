"""``--change-feed``: a subscriber follows TiKV's change feed during a run."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import check_option
from quorumquake.harness.config.option_types import FLAG


@dataclass(frozen=True, kw_only=True)
class FeedOptions(OptionGroup):
    """Whether a run follows the change feed."""

    change_feed: bool = check_option(
        False, FLAG, "Follow TiKV's change feed, and check it against what the clients wrote and read.", off=False
    )


DECLARATION: Final = Declaration(
    options=FeedOptions,
    searched=("change-feed",),
    features=("harness.feed.feature:FeedWatch",),
    proofs=("checkers.shipped.feed:PROOFS",),
    sections=("reports.feed.section:feed_sections",),
)
