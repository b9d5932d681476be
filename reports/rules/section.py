"""What reports say about the rules that were checked on the messages between the stores."""

from collections import Counter
from typing import Final

from quorumquake.checkers.rules.catalogue import RULES
from quorumquake.harness.core.broken_rule import Breach, BrokenRule
from quorumquake.harness.core.text import count, instant
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Code, Level, Paragraph, Row, Section, Table, Text, facts, folded
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.words.advisory import rule_heading

_BREACHES: Final = 5  # of one rule
_UNDECIDED: Final = "A case is undecided if the record lacks what would decide it."


def rule_sentence(broken: BrokenRule) -> str:
    """Return what a rule demands; empty for the rule of a newer version."""
    return f"The rule: {RULES[broken.rule]}" if broken.rule in RULES else ""


def message_lines(breach: Breach) -> list[str]:
    """Return a line with the time for each message of a breach."""
    return [f"{instant(message.time_ns)}  {message.text}" for message in breach.messages]


def rule_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section of the HTML report; none if the run has no record of messages."""
    if not (rules := results.rules):
        return []
    breaches = Counter[str]()
    for broken in rules.broken:
        breaches[broken.rule] += broken.count
    rows = [
        Row([
            name,
            f"{counted.checked:,}",
            f"{counted.undecided:,}",
            Text(f"{breaches[name]:,}", mark="bad" if breaches[name] else ""),
            RULES.get(name, ""),
        ])
        for name, counted in rules.counts.items()
    ]
    table = Table(
        ["rule", "checked", "undecided", "broken", "what it demands"], rows, figures=[1, 2, 3], caption=_UNDECIDED
    )
    blocks: list[Block] = [
        *map(_broken_rule, rules.broken),
        Section("What was checked", [table] if rows else [Paragraph(rules.totals())], level=Level.PAGE),
        Section("Rules left out", facts(rules.left_out), level=Level.PAGE),
        Section("Gaps", list(map(Paragraph, rules.gaps)), level=Level.PAGE),
    ]
    title = "Broken rules" if rules.broken else "Rules"
    return [folded("rules", title, rules.totals(), blocks, is_open=bool(rules.broken))]


def _broken_rule(broken: BrokenRule) -> Section:
    first, *others = broken.breaches[:_BREACHES]
    further = [block for breach in others for block in _breach(breach)]
    if broken.breaches[_BREACHES:]:
        further.append(Paragraph(f"results.json has {len(broken.breaches)} of them.", is_caption=True))
    remarks = [*broken.doubts(), *([broken.recognised.sentence] if broken.recognised else [])]
    blocks = [
        Paragraph(rule_sentence(broken), is_caption=True),
        *_breach(first),
        Paragraph(" ".join(remarks)),
        Section(count(len(others), "more breach", "more breaches"), further, fold="closed", level=Level.PAGE),
    ]
    return Section(rule_heading(broken), blocks)


def _breach(breach: Breach) -> list[Block]:
    return [Paragraph(breach.explanation), Code(message_lines(breach))]
