"""Broken rules for tests of what happens after the check of the messages."""

from quorumquake.harness.core.broken_rule import FORGOTTEN_LOCK, Breach, BrokenRule, Sighting
from quorumquake.harness.records.rules import RuleCount, RuleResults


def broken(rule="one-vote", cause="", region=8, time_ns=2_000, **place):
    messages = [Sighting(time_ns - 1, "kv1 votes for <kv2>"), Sighting(time_ns, "kv1 votes for kv3")]
    return BrokenRule(rule, cause, 70, [Breach("Peer 5 voted twice.", region, time_ns, messages, **place)])


def rules_with(*found):
    return RuleResults(5_000, {"one-vote": RuleCount(1_234, 567)}, list(found))


FORGOTTEN = broken("safe-ts", FORGOTTEN_LOCK)
