"""What reports say about the rules that were checked on the messages between the stores."""

from collections import Counter
from typing import Final

from quorumquake.checkers.rules.catalogue import RULES
from quorumquake.harness.core.broken_rule import Breach, BrokenRule
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.text import count, instant, printable
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results

_NAME: Final = 60  # characters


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
    return [f"{instant(message.time_ns)}  {message.text}" for message in breach.messages]


def rule_sections(results: Results, _folder: RunFolder | None = None) -> list[Section]:
    """Return the section of the HTML report; none if the run has no record of messages."""
    if not (rules := results.rules):
        return []
    breaches = Counter[str]()
    for broken in rules.broken:
        breaches[broken.rule] += broken.count
    values = {
        "rules": rules,
        "broken": [
            (broken, rule_heading(broken), rule_sentence(broken), rule_remarks(broken)) for broken in rules.broken
        ],
        "rows": [
            (name, f"{counted.checked:,}", f"{counted.undecided:,}", f"{breaches[name]:,}")
            for name, counted in rules.counts.items()
        ],
        "sentences": RULES,
    }
    title, place = ("Broken rules", "after anomalies") if rules.broken else ("Rules", "after faults")
    template = '{% include "rules/section.html.j2" %}'
    return [Section("rules", title, rules.totals(), template, values, place, is_open=bool(rules.broken))]
