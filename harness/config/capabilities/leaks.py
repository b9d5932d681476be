"""Leaks: finds the snapshots, requests, files and replicas that a store keeps after the faults."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import check_option
from quorumquake.harness.config.option_types import REPORT_OR_FAIL


@dataclass(frozen=True, kw_only=True)
class LeakOptions(OptionGroup):
    """What a leak does to the verdict."""

    leaks: str | None = check_option(
        None,
        REPORT_OR_FAIL,
        "Whether a store that keeps snapshots, requests, files or replicas fails the run."
        " [default: fail in the runs that look for leaks, such as deep runs]",
        off=None,
    )


DECLARATION: Final = Declaration(
    options=LeakOptions,
    features=("harness.leaks.feature:LeakWatch",),
    sections=("reports.leaks.section:leak_sections",),
)
