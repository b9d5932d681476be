"""Stalls: finds the regions that stop serving although their majority is healthy."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import check_option
from quorumquake.harness.config.option_types import FLAG


@dataclass(frozen=True, kw_only=True)
class StallOptions(OptionGroup):
    """Whether a run probes its regions."""

    probes: bool = check_option(
        False, FLAG, "Probe each region beside the workload, and report one that stops serving.", off=False
    )


DECLARATION: Final = Declaration(
    options=StallOptions,
    features=("harness.stalls.feature:Stalls", "harness.stalls.takeovers:Takeovers"),
    sections=("reports.stalls.section:availability_sections",),
    stories=("reports.stalls.story:tell_stall",),
)
