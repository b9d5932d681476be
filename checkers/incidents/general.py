"""The kinds and the sentences of incidents that rest on the anomalies alone."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.incidents import symptoms
from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results

# Incidents for anomalies that the transactions do not explain say what the checkers found, and no more.
_KINDS: Final = frozendict({
    symptoms.LOST_WRITES: ("lost", "lost-key", "lost-row", "lost-payment", "lost-transfer"),
    symptoms.PARTIAL_COMMIT: ("half-commit", "single-entry"),
    symptoms.LOST_UPDATE: ("lost-update", "double-cas"),
    symptoms.STALE_READS: ("stale-read", "stale-final-read", "G-single-realtime", "fractured-read-realtime"),
    symptoms.FAILED_WRITE: ("G1a", "dirty-update", "refused-but-executed", "log-of-failed-order"),
    symptoms.TIMESTAMPS: ("commit-before-start", "duplicate-commit-ts"),
    symptoms.NO_RECOVERY: ("slow-recovery",),
    symptoms.STALL: tuple(name for name, entry in ANOMALIES.items() if entry.is_stall),
})
_KIND_OF: Final = frozendict({name: kind for kind, names in _KINDS.items() for name in names})
_OF_MONEY: Final = frozenset(("money", "totals", "balances", "escrow"))  # checkers
_EXPLANATION: Final = 400  # characters


def kind_of(name: str, history_kind: str) -> str:
    """Return the kind of incident that an anomaly shows by itself."""
    return symptoms.TIMESTAMPS if history_kind == "timestamps" else _KIND_OF.get(name, symptoms.OTHER)


def general_sentences(anomalies: Sequence[Anomaly], results: Results) -> list[str]:
    """Describe anomalies of one name: return the main sentence, followed by sentences with details."""
    name = anomalies[0].name
    own = as_sentence(anomalies[0])
    entry = ANOMALIES.get(name)
    number = results.counts().get(name, 0)
    found = [f"The checkers found {count(number, 'such anomaly', 'such anomalies')} in all."] if number > 1 else []
    if entry is None or name == "slow-recovery":
        return [own, *found]
    return [gist_sentence(anomalies[0]), entry.sentence, *found]


def is_about_money(name: str) -> bool:
    """Whether the explanation of the anomaly with this name contains amounts of money."""
    return name in ANOMALIES and not _OF_MONEY.isdisjoint(ANOMALIES[name].checkers.split(", "))


def as_sentence(anomaly: Anomaly) -> str:
    """Return the explanation without the name of the anomaly."""
    return upper_first(printable(anomaly.text.rstrip("."), _EXPLANATION)) + "."
