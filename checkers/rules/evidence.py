"""Counts the cases of each rule, and keeps the first breaches with their messages."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Final

from quorumquake.checkers.rules.catalogue import RULES
from quorumquake.checkers.rules.wording import client_key, message_line
from quorumquake.harness.core.broken_rule import Breach, BrokenRule, Sighting
from quorumquake.harness.history.store_message import Message
from quorumquake.harness.records.rules import RuleCount, RuleResults

_KEPT: Final = 200  # breaches of one rule and cause
_KEPT_OF_ONE: Final = 4  # of those, for one transaction


class Cases:
    """The cases of all rules in one record.

    Attributes:
        held: by rule, the cases in which it held.
        undecided: by rule, the cases that an unseen event could explain.
        left_out: the rules whose cases do not count, each with the reason.
    """

    def __init__(self) -> None:
        self.held = dict.fromkeys(RULES, 0)
        self.undecided = dict.fromkeys(RULES, 0)
        self.left_out: dict[str, str] = {}
        self._broken = Counter[tuple[str, str]]()
        self._in_gaps = Counter[tuple[str, str]]()
        self._breaches: dict[tuple[str, str], list[Breach]] = defaultdict(list)
        self._reported: set[tuple[str, str]] = set()

    def breach(
        self,
        rule: str,
        region: int,
        explanation: str,
        evidence: Iterable[Message | Sighting],
        *,
        key: bytes = b"",
        start_ts: int = 0,
        cause: str = "",
        is_in_gap: bool = False,
    ) -> None:
        """Record that a rule is broken. Repeated messages give the same explanation, and count once."""
        if (rule, explanation) in self._reported:
            return
        self._reported.add((rule, explanation))
        self._broken[cause, rule] += 1
        self._in_gaps[cause, rule] += is_in_gap
        kept = self._breaches[cause, rule]
        # A large transaction must leave room for the breaches of others.
        if len(kept) < _KEPT and (not start_ts or sum(breach.start_ts == start_ts for breach in kept) < _KEPT_OF_ONE):
            lines = dict.fromkeys(message_line(part) if isinstance(part, Message) else part for part in evidence)
            ordered = sorted(lines, key=lambda line: line.time_ns)
            kept.append(Breach(explanation, region, ordered[-1].time_ns, ordered, client_key(key).hex(), start_ts))

    def results(self, messages: int) -> RuleResults:
        """Return the counts and the breaches of the rules that are not left out."""
        counts = {rule: RuleCount(self.held[rule], self.undecided[rule]) for rule in RULES if rule not in self.left_out}
        broken = []
        for (cause, rule), count in sorted(self._broken.items()):
            if rule in counts:
                counts[rule].checked += count
                breaches = sorted(self._breaches[cause, rule], key=lambda breach: breach.time_ns)
                broken.append(BrokenRule(rule, cause, count, breaches, in_gaps=self._in_gaps[cause, rule]))
        return RuleResults(messages, counts, broken, self.left_out)
