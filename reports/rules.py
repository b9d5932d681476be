"""What reports say about the rules that were checked on the messages between the stores."""

from __future__ import annotations

from collections import Counter
from typing import Final

from quorumquake.checkers.rules.catalogue import RULES
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.rules import Breach, BrokenRule, RuleResults
from quorumquake.harness.core.text import count, instant, listed, printable
from quorumquake.harness.core.verdict import Results

_NAME: Final = 60  # characters


def rule_totals(rules: RuleResults) -> str:
    """Return one short line: ``none broken in 900 checks of 2,000 messages; 1 gap``."""
    broken = len({each.rule for each in rules.broken})
    words = f"{broken or 'none'} broken in {count(rules.checked, 'check')} of {count(rules.messages, 'message')}"
    return "; ".join([words if rules.checked or broken else "none checked", *rule_limits(rules)])


def rule_limits(rules: RuleResults) -> list[str]:
    """Count the rules that the check left out, and the gaps in the record; empty if the check was complete."""
    left_out = [f"{len(rules.left_out)} left out"] if rules.left_out else []
    return [*left_out, count(len(rules.gaps), "gap")] if rules.gaps else left_out


def reported_words(results: Results) -> str:
    """Return a space and a sentence on the broken rules that do not count for the verdict; empty if there are none."""
    labels = [printable(each.rule, _NAME) for each in results.only_reported() if each.rule]
    if not labels:
        return ""
    rules = f"{'rule' if len(labels) == 1 else 'rules'} {listed(labels)}"
    return f" The messages between the stores break the {rules}; that fails a run only with --broken-rules fail."


def rule_heading(broken: BrokenRule) -> str:
    """Return ``one-vote, broken 3 times``."""
    return f"{printable(broken.label, _NAME)}, broken {'once' if broken.count == 1 else count(broken.count, 'time')}"


def rule_sentence(broken: BrokenRule) -> str:
    """Return what a rule demands; empty for the rule of a newer version."""
    return f"The rule: {RULES[broken.rule]}" if broken.rule in RULES else ""


def rule_remarks(broken: BrokenRule) -> list[str]:
    """Return sentences on whether a broken rule is a known bug, or may be no defect of TiKV."""
    return [*broken.doubts(), *([broken.recognised.sentence] if broken.recognised else [])]


def message_lines(breach: Breach) -> list[str]:
    """Return a line with the time for each message of a breach."""
    return [f"{instant(each.time_ns)}  {each.text}" for each in breach.messages]


def rule_sections(results: Results) -> list[Section]:
    """Return the section of the HTML report; none if the run has no record of messages."""
    if not (rules := results.rules):
        return []
    breaches = Counter[str]()
    for each in rules.broken:
        breaches[each.rule] += each.count
    values = {
        "rules": rules,
        "broken": [(each, rule_heading(each), rule_sentence(each), rule_remarks(each)) for each in rules.broken],
        "rows": [
            (name, f"{each.checked:,}", f"{each.undecided:,}", f"{breaches[name]:,}")
            for name, each in rules.counts.items()
        ],
        "sentences": RULES,
    }
    title, place = ("Broken rules", "after anomalies") if rules.broken else ("Rules", "after faults")
    template = '{% include "rules.html.j2" %}'
    return [Section("rules", title, rule_totals(rules), template, values, place, is_open=bool(rules.broken))]
