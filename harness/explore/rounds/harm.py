"""Says which new broken rules a search has found, and whether a client has seen their harm."""

from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.reports.explore.rounds import round_numbers


def harm_words(tally: RoundsTally) -> dict[str, str]:
    """Return a sentence for each new broken rule, by its label, on whether the search has shown its harm."""
    words = {}
    for label, rounds in new_rules(tally).items():
        tried = [round_.number for round_ in tally.rounds if round_.number in tally.follow_ups.get(label, ())]
        if harmed := next(filter(harm_in, rounds), None):
            which = f"Round {harmed.number}{', a variant,' if harmed.number in tried else ''}"
            words[label] = f"{which} broke this rule and had the anomaly {harm_in(harmed)}, which may be its harm."
        elif tried:
            again = sum(round_.number in tried for round_ in rounds)
            variants = f"{count(len(tried), 'variant')} ({round_numbers(tried)})"
            words[label] = f"{variants} showed no harm of it; {again or 'none'} broke the rule again."
        else:
            words[label] = "No variant has looked for its harm yet."
    return words


def new_rules(tally: RoundsTally) -> dict[str, list[Round]]:
    """Return the rounds of each broken rule that is no known bug, by its label."""
    found: dict[str, list[Round]] = {}
    for ended in tally.rounds:
        for finding in ended.findings:
            if finding.name == BROKEN_RULE and not finding.match:
                found.setdefault(finding.signature, []).append(ended)
    return found


def harm_in(ended: Round) -> str:
    """Return the name of a round's anomaly that is neither a broken rule nor a known bug; empty if there is none."""
    names = (
        finding.name
        for finding in ended.findings
        if finding.name != BROKEN_RULE and not (finding.match or finding.only_reported)
    )
    return next(names, "") if ended.code == ExitCode.ANOMALY else ""
