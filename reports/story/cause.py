"""Finds the broken rule that is the likely cause of a story's anomaly."""

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.broken_rule import Breach, BrokenRule
from quorumquake.harness.core.text import instant
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.reports.story.model import Story

_RELATIONS: Final = ("", "in the same region", "on the same key", "for one of these transactions")  # by closeness
_NO_KNOWN_HARM: Final = "We have never seen this known bug harm a client by itself, so look for a second cause."


class Place(NamedTuple):
    """Where an anomaly happened, as far as the evidence says."""

    regions: Collection[int] = ()
    key: bytes | None = None


def add_cause(story: Story, anomaly: Anomaly, place: Place, broken: Sequence[BrokenRule]) -> None:
    """Add to a story the most closely related breach up to the end of its anomaly. In a tie, the latest one wins."""
    # A read can miss a write that commits later, so the anomaly lasts until its transactions have ended.
    ends = [anomaly.end_ns, *(txn.end_ns for txn in story.transactions if txn.outcome == "ok")]
    until = max(filter(None, ends), default=None)
    if anomaly.rule or until is None:
        return
    starts = {txn.start_ts for txn in story.transactions if txn.start_ts}

    def closeness(rule: BrokenRule, breach: Breach) -> int:
        if breach.start_ts in starts:
            return 3
        if rule.cause:  # the forgotten lock is frequent, and concerns only its own transaction
            return 0
        if place.key and breach.key.lower() == place.key.hex():
            return 2
        return 1 if breach.region in place.regions else 0

    found = [
        (rule, breach)
        for rule in broken
        for breach in rule.breaches
        if breach.time_ns <= until and closeness(rule, breach)
    ]
    if found:
        rule, breach = max(found, key=lambda pair: (not pair[0].cause, closeness(*pair), pair[1].time_ns))
        where = f"{_RELATIONS[closeness(rule, breach)]}, at {instant(breach.time_ns)}"
        weight = _NO_KNOWN_HARM if rule.cause else "That is the likely cause."
        story.cause = " ".join([f"The rule {rule.label} was broken {where}.", weight, *rule.doubts()])
        story.breach = breach
        if rule.count > len(rule.breaches) and breach.start_ts not in starts:
            story.cause += (
                f" Only {len(rule.breaches)} of its {rule.count:,} breaches were kept, so another may be closer."
            )
