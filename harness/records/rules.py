"""What the check of TiKV's own rules has found in the messages between its stores."""

from typing import Final

import msgspec

from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.text import count

RULE_CHECKER: Final = "rules"


class RuleCount(msgspec.Struct):
    """How many cases of a rule the record has decided, broken ones included, and how many it has left open."""

    checked: int = 0
    undecided: int = 0


class RuleResults(msgspec.Struct):
    """The result of all rules on the record of one run.

    Attributes:
        messages: the number of messages in the record.
        counts: by the name of the rule.
        broken: the broken rules; those without a known cause come first.
        left_out: the rules that were not checked, each with a phrase that says why.
        gaps: a sentence for each thing that the record lacks.
    """

    messages: int = 0
    counts: dict[str, RuleCount] = {}
    broken: list[BrokenRule] = []
    left_out: dict[str, str] = {}
    gaps: list[str] = []

    @property
    def checked(self) -> int:
        """The number of decided cases of all rules."""
        return sum(counted.checked for counted in self.counts.values())

    def totals(self) -> str:
        """Return one short line: ``none broken in 900 checks of 2,000 messages; 1 gap``."""
        broken = len({broken_rule.rule for broken_rule in self.broken})
        words = f"{broken or 'none'} broken in {count(self.checked, 'check')} of {count(self.messages, 'message')}"
        return "; ".join([words if self.checked or broken else "none checked", *self.limits()])

    def limits(self) -> list[str]:
        """Count the rules that the check left out, and the gaps in the record; empty if the check was complete."""
        left_out = [f"{len(self.left_out)} left out"] if self.left_out else []
        return [*left_out, count(len(self.gaps), "gap")] if self.gaps else left_out
