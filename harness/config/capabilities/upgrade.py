"""``--upgrade-to``: a rolling upgrade during a run."""

from dataclasses import dataclass
from typing import Final, override

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.image_names import image_tag
from quorumquake.harness.config.option_table import DOCKER, fault_option


@dataclass(frozen=True, kw_only=True)
class UpgradeOptions(OptionGroup):
    """The release to which a run upgrades its servers."""

    upgrade_to: str = fault_option(
        "",
        image_tag("upgrade-to", may_be_empty=True),
        "Upgrade the nodes during the run, one by one, to the images with this tag.",
        needs=DOCKER,
        off="",
    )

    @property
    @override
    def later_releases(self) -> tuple[str, ...]:
        return (*super().later_releases, *filter(None, [self.upgrade_to]))

    @property
    @override
    def has_own_steps(self) -> bool:
        return bool(self.upgrade_to) or super().has_own_steps


DECLARATION: Final = Declaration(
    options=UpgradeOptions,
    features=("harness.upgrade.feature:Upgrade",),
    sections=("reports.upgrade.section:upgrade_sections",),
)
