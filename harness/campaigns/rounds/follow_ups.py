"""Follow-ups: variants of a round that broke a rule, in which a client is more likely to see the harm."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorumquake.checkers.rules.catalogue import OF_TRANSACTIONS
from quorumquake.harness.campaigns.rounds.tally import Round, RoundsTally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.rules import BROKEN_RULE
from quorumquake.harness.core.text import count
from quorumquake.reports.rounds import round_numbers

_ATTEMPTS: Final = 3  # for each rule and cause


class Exposure(NamedTuple):
    """What a follow-up changes: the way to read, the workload, and one more nemesis. An empty field changes nothing."""

    read_from: str
    workload: str = ""
    nemesis: str = ""


# Replicas that differ show when each of them serves reads, or when another one becomes the leader.
_OF_REPLICAS: Final = (
    Exposure("follower"),
    Exposure("leader", "register", "partition"),
    Exposure("follower", "append", "kill"),
)
# A torn transaction shows in reads of several keys, above all if other clients must resolve its locks.
_OF_ATOMICITY: Final = (
    Exposure("leader", "bank"),
    Exposure("leader", "bank", "requests"),
    Exposure("leader", "append", "client-kill"),
)
_OF_READ_INDEX: Final = (
    Exposure("follower"),
    Exposure("follower", "register"),
    Exposure("follower", "register", "delay"),
)
_EXPOSURES: Final = dict.fromkeys(OF_TRANSACTIONS, _OF_ATOMICITY) | {
    "read-index": _OF_READ_INDEX,
    "read-index-term": _OF_READ_INDEX,
    "safe-ts": (Exposure("safe-ts"), Exposure("safe-ts", "register"), Exposure("safe-ts", "bank", "requests")),
}


def next_follow_up(tally: RoundsTally) -> tuple[str, Round, Exposure] | None:
    """Return the label of a new broken rule without harm, the first round that had it, and what to change; or None."""
    drawn = sum(map(len, tally.follow_ups.values()))
    if drawn >= max(_ATTEMPTS, tally.drawn - drawn):  # one bug can break many rules, and must not use up the search
        return None
    for label, rounds in _new_rules(tally).items():
        attempt = len(tally.follow_ups.get(label, ()))
        if attempt < _ATTEMPTS and not any(map(_harm_in, rounds)):
            return label, rounds[0], _EXPOSURES.get(label.partition(" ")[0], _OF_REPLICAS)[attempt]
    return None


def harm_words(tally: RoundsTally) -> dict[str, str]:
    """Say for the label of each new broken rule whether the search has shown harm."""
    words = {}
    for label, rounds in _new_rules(tally).items():
        tried = [each.number for each in tally.rounds if each.number in tally.follow_ups.get(label, ())]
        if harmed := next(filter(_harm_in, rounds), None):
            which = f"Round {harmed.number}{', a variant,' if harmed.number in tried else ''}"
            words[label] = f"{which} broke this rule and had the anomaly {_harm_in(harmed)}, which may be its harm."
        elif tried:
            again = sum(each.number in tried for each in rounds)
            variants = f"{count(len(tried), 'variant')} ({round_numbers(tried)})"
            words[label] = f"{variants} showed no harm of it; {again or 'none'} broke the rule again."
        else:
            words[label] = "No variant has looked for its harm yet."
    return words


def _new_rules(tally: RoundsTally) -> dict[str, list[Round]]:
    """Return the rounds of each broken rule that is no known bug, by its label."""
    found: dict[str, list[Round]] = {}
    for ended in tally.rounds:
        for finding in ended.findings:
            if finding.name == BROKEN_RULE and not finding.match:
                found.setdefault(finding.signature, []).append(ended)
    return found


def _harm_in(ended: Round) -> str:
    """Return the name of an anomaly of a round that is neither a broken rule nor a known bug; empty if it has none."""
    names = (each.name for each in ended.findings if each.name != BROKEN_RULE and not each.match)
    return next(names, "") if ended.code == ExitCode.ANOMALY else ""
