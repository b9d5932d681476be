"""Words on the findings of advisory checks, for all reports."""

from collections import defaultdict
from typing import Final

from quorumquake.checkers.anomalies import failing_option
from quorumquake.harness.core.broken_rule import BROKEN_RULE, BrokenRule
from quorumquake.harness.core.text import count, listed, printable, upper_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results

_NAME: Final = 60  # characters
_SENTENCE: Final = 2_000


def advisory_title(name: str, rule: str = "") -> str:
    """Return the few words that distinguish a finding from others. All broken rules have the same ``name``."""
    return f"broken rule {printable(rule, _NAME)}" if name == BROKEN_RULE else printable(name, _NAME)


def title_of(finding: Anomaly) -> str:
    """Return the ``advisory_title`` of a finding in the results of a run."""
    return advisory_title(finding.name, finding.rule or "")


def rule_heading(broken: BrokenRule) -> str:
    """Return ``one-vote, broken 3 times``."""
    return f"{printable(broken.label, _NAME)}, broken {'once' if broken.count == 1 else count(broken.count, 'time')}"


def reported_words(results: Results) -> str:
    """Return a sentence for each option with which a finding would fail the run, each after a space."""
    titles: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for finding in results.only_reported():
        titles[failing_option(finding.name)][title_of(finding)] = None
    return "".join(
        f" Also found: {listed(list(found))}{f'; that fails a run only with --{option} fail' if option else ''}."
        for option, found in titles.items()
    )


def reported_notice(finding: Anomaly, results: Results) -> str:
    """Return what a first screen says of a finding that is only reported."""
    is_known = finding.recognised and finding.recognised.relation == "matches"
    status = "a known bug, only reported" if is_known else "new, and only reported"
    if broken := results.broken_rule_of(finding):  # its explanation means little without the messages
        return f"{rule_heading(broken)}; {status}"
    return f"{title_of(finding)}; {status}. {finding_sentence(finding)}"


def finding_sentence(finding: Anomaly) -> str:
    """Return the explanation of a finding without its name, and the known bug that it resembles."""
    known = f" It {printable(finding.recognised.brief, 200)}." if finding.recognised else ""
    return upper_first(printable(finding.explanation.removeprefix(f"{finding.name}: "), _SENTENCE)) + known
