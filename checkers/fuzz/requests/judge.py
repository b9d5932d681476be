"""The verdict on a program of single requests, for one build or two."""

import itertools
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from quorumquake.checkers.fuzz.programs import STUCK, Violation
from quorumquake.checkers.fuzz.requests.answers import judge_answers
from quorumquake.checkers.fuzz.requests.differences import Difference, compare
from quorumquake.checkers.fuzz.requests.history import History, exchanges_in
from quorumquake.checkers.fuzz.requests.raw import judge_raw
from quorumquake.checkers.fuzz.requests.transactions import judge_records, judge_transactions
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.fuzz.requests import UNANSWERED
from quorumquake.harness.records.fuzz.steps import StepOutcome, Trace
lazy from quorumquake.checkers.fuzz.requests.feed import judge_feed, judge_stalls

CHANGE: Final = "change"
OTHER_BUILD: Final = "the build of --against"
OF_OTHER: Final = " of --against"  # follows the name of a node of that build
_SHOWN: Final = 2_000  # characters of a value in a sentence; only hostile input is longer


def violations_in(trace: Trace) -> list[Violation]:
    """Return the first promise that each build has broken. If both keep all, return their differences."""
    broken = broken_promise(trace.outcomes)
    found = [broken] if broken else []
    if not trace.against:
        return found
    if (other := broken_promise(trace.against)) and not (broken and broken.likeness == other.likeness):
        explanation = f"In {OTHER_BUILD}: {other.explanation}"
        found.append(msgspec.structs.replace(other, explanation=explanation, about=OTHER_BUILD))
    return found or [
        _as_change(difference) for difference in compare(trace.against, trace.outcomes, trace.lacking).differences
    ]


def broken_promise(outcomes: Sequence[StepOutcome], *, protects_optimistic: bool = True) -> Violation | None:
    """Return the first promise that the answers of one build break."""
    if outcomes[-1].status != "ok":  # without the last records, it is unknown which transactions committed
        return next(itertools.chain(judge_stalls(exchanges_in(outcomes)), _why_stopped(outcomes)), None)
    history = History(outcomes, protects_optimistic=protects_optimistic)
    judges = (judge_records, judge_transactions, judge_answers, judge_feed)
    return next(itertools.chain(*(judge(history) for judge in judges), judge_raw(history.exchanges)), None)


def _why_stopped(outcomes: Sequence[StepOutcome]) -> Iterator[Violation]:
    """Yield a violation if TiKV is to blame for the early end of a program."""
    step, outcome = next((step, outcome) for step, outcome in enumerate(outcomes, start=1) if outcome.status == "info")
    if not outcome.sent:
        return
    last = outcome.sent[-1]
    if last.answer == {"error": UNANSWERED}:
        words = f"The store did not complete {last.call}, although only this program ran."
        yield Violation(STUCK, (step,), words, facts=Facts(kind=last.call))
    elif "Flashback" in last.call:
        yield Violation("wrong-error", (step,), f"The flashback failed: {printable(last.answer['error'], _SHOWN)}")
    # Shared locks on each other's primary keys hide the status of both (docs/findings/shared-lock-hides-commit.md).
    elif last.call == "KvScanLock" and not any(map(_is_hidden, (sent.answer for sent in outcome.sent))):
        words = "A lock stays, although the garbage collection has resolved it by force several times."
        yield Violation("lock-stays", (step,), words)


def _is_hidden(answer: dict[str, Any]) -> bool:
    error = answer.get("error")
    return isinstance(error, dict) and "shared_lock_infos" in error.get("primary_mismatch", {}).get("lock_info", {})


def _as_change(difference: Difference) -> Violation:
    old, new = (_in_words(value) for value in (difference.old, difference.new))
    words = (
        f"In the answer to {difference.call}, {difference.path} is {old} in {OTHER_BUILD}, and {new} in the tested"
        " build. Both keep TiKV's guarantees in this program."
    )
    return Violation(CHANGE, (difference.step,), words, about=difference.about)


def _in_words(value: Any) -> str:
    if isinstance(value, list):
        return f"a list of {len(value)}"
    return "absent" if value is None else "present" if isinstance(value, dict) else printable(str(value), _SHOWN)
