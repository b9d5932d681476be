"""``lab``: a user orders the faults of a run by hand."""

from dataclasses import dataclass, replace
from typing import Final, Self, override

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import SIM, cluster_option, load_option
from quorumquake.harness.config.option_types import number


@dataclass(frozen=True, kw_only=True)
class LabOptions(OptionGroup):
    """The limits of a lab. ``lab`` says whether the run is one; see ``harness.lab.plan``."""

    max_rate: float | None = load_option(
        None, number("N", 1, 1000), "Highest rate that you can order in a lab. [default: twice the first]", off=None
    )
    speed: float | None = cluster_option(
        None, number("N", 1, 10_000), "Simulated seconds of a lab in one real second. [default: 1]", needs=SIM, off=None
    )
    lab: bool = False

    @property
    @override
    def has_own_steps(self) -> bool:
        return self.lab or super().has_own_steps

    @property
    @override
    def has_ordered_faults(self) -> bool:
        return self.lab or super().has_ordered_faults

    @override
    def without_orders(self) -> Self:
        return replace(super().without_orders(), lab=False, max_rate=None, speed=None)


DECLARATION: Final = Declaration(
    options=LabOptions,
    reserved=("max-rate", "speed"),
    features=("harness.lab.costs:LabCosts", "harness.lab.feature:Lab"),
    sections=("reports.lab.section:lab_sections",),
    commands=("harness.cli.lab.parser:lab",),
)
