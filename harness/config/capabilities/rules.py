"""Rules: checks the messages between the stores against the rules of Raft and Percolator."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import DOCKER, check_option
from quorumquake.harness.config.option_types import FLAG, REPORT_OR_FAIL


@dataclass(frozen=True, kw_only=True)
class RuleOptions(OptionGroup):
    """Whether a run records the messages, and what a broken rule does to the verdict."""

    record_messages: bool = check_option(
        False,
        FLAG,
        "Record the messages between the stores and check their rules, also without --nemesis raft.",
        needs=DOCKER,
        off=False,
    )
    broken_rules: str | None = check_option(
        None,
        REPORT_OR_FAIL,
        "Whether a broken rule in the messages between the stores fails the run."
        " [default: fail, but only report a known bug]",
        off=None,
    )


DECLARATION: Final = Declaration(
    options=RuleOptions,
    features=("harness.rules.feature:BrokenRules", "harness.rules.message_recording:MessageRecording"),
    sections=("reports.rules.section:rule_sections",),
)
