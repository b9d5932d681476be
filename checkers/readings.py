"""Merges the verdicts on two readings of one history: only what they agree on is known."""

from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.verdict import Validity, Verdict

_WORDS: Final[frozendict[Validity, str]] = frozendict({True: "valid", False: "invalid", "unknown": "undecided"})
_NAMED: Final = 2  # anomalies in a sentence


def agreed(one: Verdict, other: Verdict, note: str) -> Verdict:
    """Return ``one`` if it is unknown or as valid as ``other``; otherwise an unknown verdict with this note."""
    if one.valid in (other.valid, "unknown"):
        return one
    models = {model: valid if other.models.get(model) == valid else "unknown" for model, valid in one.models.items()}
    return replace(withheld(one, note), models=models)


def withheld(verdict: Verdict, note: str) -> Verdict:
    """Return an unknown verdict instead of one that rests on a guess."""
    models = dict.fromkeys(verdict.models, "unknown")
    return replace(verdict, valid="unknown", anomalies=[], counts={}, models=models, note=note, rest="unknown")


def in_words(verdict: Verdict) -> str:
    """Summarise a verdict as ``valid``, ``invalid (G1a)`` or ``undecided``."""
    names = list(dict.fromkeys(anomaly.name for anomaly in verdict.anomalies))[:_NAMED]
    return _WORDS[verdict.valid] + (f" ({', '.join(names)})" if names and verdict.valid is False else "")
