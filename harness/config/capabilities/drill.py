"""``drill``: measures what each failure or disaster costs in money and seconds."""

from dataclasses import dataclass
from typing import Final, override

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import DOCKER, fault_option
from quorumquake.harness.config.option_types import DURATION, FLAG, NAMES, PRELUDE, choice
from quorumquake.harness.records.drill.written import WrittenRow


@dataclass(frozen=True, kw_only=True)
class RowOptions(OptionGroup):
    """The rows of a drill, and how they run.

    Attributes:
        rows: the rows that come from the user's scenarios. ``drill`` has their names, too.
        may_lower_payments: whether the drill lowers ``payments`` until its baseline is clean.
    """

    drill: tuple[str, ...] | None = fault_option(
        None,
        NAMES,
        "Failures to measure in turn with the workload payments, or all; they replace --time-limit. `quorumquake drill`"
        " sets it.",
        off=None,
    )
    failure_time_s: float | None = fault_option(
        None, DURATION, "How long each failure of a drill lasts. [default: long enough for its failover]", off=None
    )
    two_sites: bool = fault_option(
        False, FLAG, "Give the cluster two sites with DR Auto-Sync, where your files set none.", needs=DOCKER, off=False
    )
    link_down_s: float | None = fault_option(
        None, DURATION, "How long the link is down before a disaster. [default: 6s]", needs=DOCKER, off=None
    )
    prelude: tuple[str, ...] | None = fault_option(
        None, PRELUDE, "Steps before a disaster; see 'Choose the moment' in the manual.", needs=DOCKER, off=None
    )
    flashback: str | None = fault_option(
        None,
        choice("survivors", "pd"),
        "Whose safe timestamp majority-lost returns to; that of PD is harmful. [default: survivors]",
        needs=DOCKER,
        off=None,
    )
    short_timers: bool = fault_option(
        False, FLAG, "Shorten the timers that a disaster and its recovery wait for.", needs=DOCKER, off=False
    )
    rows: tuple[WrittenRow, ...] = ()
    may_lower_payments: bool = False

    @property
    @override
    def implied_options(self) -> frozenset[str]:
        chosen = {"time-limit": self.drill, "payments": self.may_lower_payments}
        return super().implied_options | {name for name, is_chosen in chosen.items() if is_chosen}

    @property
    @override
    def has_own_steps(self) -> bool:
        return bool(self.drill or self.rows) or super().has_own_steps


DECLARATION: Final = Declaration(
    options=RowOptions,
    features=("harness.drill.feature:Drill",),
    sections=("reports.drill.section:drill_sections",),
    commands=("harness.cli.drill_parser:drill",),
    rounds=("harness.drill.disaster.rounds:Disasters",),
)
