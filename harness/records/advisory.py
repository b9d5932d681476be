"""The outcome of an advisory check: what it finds is always reported, also if it does not fail the run."""

import msgspec

from quorumquake.harness.core.anomaly import Anomaly
from quorumquake.harness.core.text import count
from quorumquake.harness.records.rules import RULE_CHECKER, RuleResults


class Advisory(msgspec.Struct, frozen=True):
    """What one advisory check has judged and found. The texts are phrases.

    Attributes:
        check: its name on screens and in verdicts, and the anchor of its section in the report.
        totals: what it has judged: ``none broken in 900 checks of 2,000 messages``.
        found: all its findings, also those that fail the run or are accepted.
        why_unjudged: why it could judge nothing; empty if it has judged something.
        limits: what it had to leave out. A valid verdict that rests on this check names them.
    """

    check: str
    totals: str
    found: list[Anomaly] = []
    why_unjudged: str = ""
    limits: list[str] = []

    @staticmethod
    def of_rules(rules: RuleResults) -> Advisory:
        """Return the outcome of the rules, with one finding for all breaches of a rule that have the same cause."""
        limits = {
            f"{count(len(rules.left_out), 'rule')} not checked": rules.left_out,
            "rules checked with gaps": rules.gaps,
        }
        return Advisory(
            RULE_CHECKER,
            rules.totals(),
            [Anomaly.of_rule(rule) for rule in rules.broken],
            "" if rules.checked or rules.broken else "the run has no recorded messages that a rule could check",
            [phrase for phrase, applies in limits.items() if applies],
        )
