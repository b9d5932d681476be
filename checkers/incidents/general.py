"""Incidents for anomalies that the transactions do not explain: they say what the checkers found, and no more."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.incidents import symptoms
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.verdict import Anomaly, Results

_KINDS: Final = {
    symptoms.LOST_WRITES: ("lost", "lost-key", "lost-row", "lost-payment", "lost-transfer"),
    symptoms.PARTIAL_COMMIT: ("half-commit", "single-entry"),
    symptoms.LOST_UPDATE: ("lost-update", "double-cas"),
    symptoms.STALE_READS: ("stale-read", "stale-final-read", "G-single-realtime", "fractured-read-realtime"),
    symptoms.FAILED_WRITE: ("G1a", "dirty-update", "refused-but-executed", "log-of-failed-order"),
    symptoms.TIMESTAMPS: ("commit-before-start", "duplicate-commit-ts"),
    symptoms.NO_RECOVERY: ("slow-recovery",),
}
_KIND_OF: Final = {name: kind for kind, names in _KINDS.items() for name in names}
_OF_MONEY: Final = frozenset(("money", "totals", "balances", "escrow"))  # checkers
_EXPLANATION: Final = 400  # characters


def kind_of(name: str, history_kind: str) -> str:
    """Return the kind of incident that an anomaly shows by itself."""
    return symptoms.TIMESTAMPS if history_kind == "timestamps" else _KIND_OF.get(name, symptoms.OTHER)


def general_sentences(anomalies: Sequence[Anomaly], results: Results) -> list[str]:
    """Return a sentence for anomalies of one name, and those that add to it."""
    name, own = anomalies[0].name, as_sentence(anomalies[0])
    entry = ANOMALIES.get(name)
    number = results.counts().get(name, 0)
    found = [f"The checkers found {count(number, 'such anomaly', 'such anomalies')} in all."] if number > 1 else []
    if entry is None or name == "slow-recovery":
        return [own, *found]
    return [entry.sentence, *found, *[own] * is_about_money(name)]


def is_about_money(name: str) -> bool:
    """Whether the explanation of such an anomaly has amounts."""
    return name in ANOMALIES and not _OF_MONEY.isdisjoint(ANOMALIES[name].checkers.split(", "))


def as_sentence(anomaly: Anomaly) -> str:
    """Return the explanation without the name of the anomaly."""
    return upper_first(printable(anomaly.explanation.removeprefix(f"{anomaly.name}: ").rstrip("."), _EXPLANATION)) + "."
