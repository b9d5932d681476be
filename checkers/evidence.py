"""Runs checkers, and collects the anomalies that they find.

A checker counts all anomalies and explains the first ones. If it crashes, its verdict is unknown; the others still run.
"""

import time
import traceback
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from functools import reduce
from operator import or_
from typing import Any, Final

import numpy as np
from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.mentions import collecting, mention
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.interfaces import CheckContext, Checker
from quorumquake.harness.core.verdict import Anomaly, Doubt, Edge, Validity, Verdict, worst
from quorumquake.harness.history.faults import with_faults
from quorumquake.harness.history.history import History

SHOWN_OF_EACH: Final = 10
COMPARED_OF_EACH: Final = 1_000  # if it may be accepted: only an explained anomaly can be compared with ``--known``

_known: ContextVar[frozenset[str]] = ContextVar("known", default=frozenset())

Explained = tuple[Sequence[int], str] | tuple[Sequence[int], str, list[Edge]]
"""An anomaly explained: the operations, a sentence about them, and the edges if it is a cycle."""


class FoundAnomalies:
    """The anomalies that a checker has found: the ``counts`` of all by name, and the first ones with explanations."""

    def __init__(self, invocation: Integers | None = None) -> None:
        """Start without anomalies.

        If explanations name operations by number, ``invocation`` maps each number to a position in the history.
        """
        self.anomalies: list[Anomaly] = []
        self.counts: Counter[str] = Counter()
        self._invocation = invocation

    def add(self, name: str, explain: Callable[..., Explained], *what: Any) -> None:
        """Count one anomaly, and explain it by ``explain(*what)`` if it is among the first ones."""
        self.add_all(name, [what], lambda arguments: explain(*arguments))

    def add_stated(self, name: str, ops: Sequence[int], text: str, facts: Facts = NO_FACTS) -> None:
        """Count one anomaly whose sentence exists already."""

        def explain() -> Explained:
            mention(facts)
            return ops, text

        self.add(name, explain)

    def add_timed(self, name: str, text: str, start: int, end: int, *, facts: Facts = NO_FACTS) -> None:
        """Count one anomaly that has times instead of operations."""
        before = len(self.anomalies)
        self.add_stated(name, [], text, facts)
        if len(self.anomalies) > before:
            self.anomalies[-1] = replace(self.anomalies[-1], start_ns=start, end_ns=end)

    def add_all(self, name: str, cases: Sequence[Any] | Integers, explain: Callable[[Any], Explained]) -> None:
        """Count an anomaly for each case, and explain the first ones by ``explain(case)``.

        What ``explain`` mentions through ``checkers.mentions`` becomes the facts of the anomaly.
        """
        if not len(cases):
            return
        most = COMPARED_OF_EACH if name in _known.get() else SHOWN_OF_EACH
        shown = cases[: max(most - self.counts[name], 0)]
        self.counts[name] += len(cases)
        for case in shown.tolist() if isinstance(shown, np.ndarray) else shown:
            with collecting() as mentioned:
                named, text, *cycle = explain(case)
            ops = list(dict.fromkeys(named))
            if self._invocation is not None:
                ops = [int(self._invocation[number]) for number in ops]
            facts = reduce(or_, mentioned, NO_FACTS)
            facts = replace(facts, further_ops=tuple(op for op in facts.further_ops if op not in ops))
            self.anomalies.append(
                Anomaly(name, ops, f"{name}: {text}", *cycle, rules_out=rules_out(name), facts=facts or UNSET)
            )

    def verdict(self, checker: str, doubt: str = "", **fields: Any) -> Verdict:
        """Build a verdict from the anomalies found: invalid if there is one, else valid or unknown.

        Args:
            checker: the name of the checker.
            doubt: a reason why the verdict is unknown, and not valid, if there is no anomaly.
            **fields: values that override the fields of the ``Verdict``.
        """
        rest = "unknown" if doubt else True
        fields = {"valid": False if self.counts else rest, "note": doubt, "rest": rest, **fields}
        return Verdict(checker, anomalies=self.anomalies, counts=dict(self.counts), **fields)


def run_checks(checkers: Sequence[Checker], history: History, context: CheckContext) -> list[Verdict]:
    """Return the verdict of each checker, in their order, with the CPU seconds it took.

    Raises:
        UsageError: the history is malformed.
    """
    with _known.set(context.known):
        return [_protected(checker, history, context) for checker in checkers]


def merge(verdicts: Sequence[Verdict]) -> Validity:
    """Merge the verdicts as false > unknown > true; without any the answer is unknown."""
    return worst(verdict.valid for verdict in verdicts)


def _place(error: Exception) -> str:
    """Return where the code of a user raised an exception; empty if only ours did."""
    for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
        module = frame.f_globals.get("__name__", "")
        if not module.startswith("quorumquake."):
            return f" ({frame.f_code.co_filename}, line {line})"
    return ""


def _protected(checker: Checker, history: History, context: CheckContext) -> Verdict:
    before = time.process_time()
    try:
        verdict = checker.check(history, context)
        if not isinstance(verdict, Verdict):
            raise TypeError(f"it must return a quorumquake.Verdict, not {verdict!r:.80}")  # noqa: TRY301
        verdict.anomalies = with_faults(verdict.anomalies, history)
    except UsageError:
        raise
    except Exception as error:  # noqa: BLE001 (the other checkers must still run)
        crash = f"the checker crashed: {type(error).__name__}: {str(error) or 'no message'}{_place(error)}"
        verdict = Verdict(checker.name, "unknown", note=crash, doubts=[Doubt.ERROR_IN_CODE])
    verdict.took_s = time.process_time() - before
    context.report(verdict)
    return verdict


def streaming_verdict(
    name: str, model: str, violation: Anomaly | None, left_open: str, figures: Mapping[str, int]
) -> Verdict:
    """Return the final verdict of a streaming checker, with its first violation and ``figures`` on its memory.

    ``left_open`` says in a sentence what only the check after the run can decide; empty if all was decided.
    """
    if violation is not None:
        return Verdict(name, False, [violation], {violation.name: 1}, {model: False}, dict(figures))
    valid: Validity = "unknown" if left_open else True
    return Verdict(name, valid, [], {}, {model: valid}, dict(figures), left_open)
