"""Judges histories without invocations: they do not show which operations had ended before others began.

Each completion then has an invocation right before it, so the checkers see more of an order in real time than there
may have been. What they find by this order alone proves nothing.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.models import EVENTUAL, LINEARIZABLE, SEQUENTIAL, TABLE, answer, stronger
from quorumquake.harness.core.interfaces import CheckContext, Checker, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict

# Each model of real time with the one that has the order of each process instead.
_WITHOUT_TIME: Final = frozendict({row[-1]: row[-2] for row in TABLE.values() if row[-1] and row[-2]}) | {
    LINEARIZABLE: SEQUENTIAL
}
# Eventual consistency is about the reads that began after the last write had ended.
_TIMED: Final = frozenset((*_WITHOUT_TIME, EVENTUAL))
# Anomalies that rule out no model, and do not depend on the order of operations.
_IN_ANY_ORDER: Final = frozenset(("duplicated", "missing-account", "unexpected-account", "negative-balance"))


def judgeable(models: Sequence[str]) -> tuple[str, ...]:
    """Replace models of real time by the strongest ones that can be judged without invocations."""
    return tuple(_WITHOUT_TIME.get(model, model) for model in models)


class Untimed:
    """Runs another checker, and withdraws the anomalies that depend on real time."""

    def __init__(self, checker: Checker, models: Sequence[str]) -> None:
        """Wrap ``checker``, which decides the consistency models named in ``models``."""
        self._models = models
        self.name = checker.name
        self._checker = checker

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Run the wrapped checker, and remove from its verdict all that depends on real time."""

        def report(verdict: Verdict) -> None:
            context.report(_without_time(verdict, context.models))

        # The checker must not settle a doubt by a model that it cannot judge here.
        asked = judgeable(context.models)
        own = msgspec.structs.replace(
            context, report=report, models=asked if {*asked} <= {*self._models} else context.models
        )
        return _without_time(self._checker.check(history, own), context.models)


def _without_time(verdict: Verdict, asked: Sequence[str]) -> Verdict:
    models = dict(verdict.models)
    open_ones = [model for model in models if model in _TIMED and not _is_refuted(model, models)]
    models |= dict.fromkeys(open_ones, "unknown")
    counts = {name: count for name, count in verdict.counts.items() if _holds_in_any_order(name)}
    if verdict.valid is False and _IN_ANY_ORDER.intersection(counts):
        valid = False
    elif asked and (models or _TIMED.intersection(asked)):
        valid = answer(models, asked)
    else:
        valid = "unknown" if verdict.valid is False and not counts else verdict.valid
    wanted = [model for model in open_ones if model in asked] or open_ones
    strongest = min(wanted, key=lambda model: len(stronger(model)), default="")
    unjudged = strongest or "anomalies that depend on the order of operations"
    phrase = f"{unjudged} cannot be judged without invocations"
    return msgspec.structs.replace(
        verdict,
        note=verdict.note or (f"{phrase}: record them, or a start and an end" if valid == "unknown" else ""),
        valid=valid,
        models=models,
        counts=counts,
        anomalies=[anomaly for anomaly in verdict.anomalies if anomaly.name in counts],
        assumed=[*verdict.assumed, phrase],
    )


def _is_refuted(model: str, models: Mapping[str, Validity]) -> bool:
    """Whether a weaker model is broken that does not depend on real time."""
    return any(
        valid is False and weaker not in _TIMED and model in stronger(weaker) for weaker, valid in models.items()
    )


def _holds_in_any_order(anomaly: str) -> bool:
    return anomaly in _IN_ANY_ORDER or any(model not in _TIMED for model in rules_out(anomaly))
