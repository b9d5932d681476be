"""Finds long values that the cluster has lost or damaged. Both end a read with an error, which no other checker sees.

TiKV answers ``DefaultNotFound`` if the record of a version is there, but its value is not. Below the safe point that is
right: garbage collection removes the two one after the other.
"""

from collections.abc import Callable, Iterator
from typing import Final

from quorumquake.checkers.invariants import Finding
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE
from quorumquake.harness.history.history import History

NAME: Final = "values"
LOST: Final = "lost-value"  # the word of the error, and the name of the anomaly
DAMAGED: Final = "damaged-value"


def failed_at_values(history: History) -> list[Op]:
    """Return the completions of the operations that ended with an error about a lost or damaged value, in order."""
    failed = (op for outcome in (FAIL_CODE, INFO_CODE) for op in history.ops(outcome))
    return sorted((op for op in failed if op.error_word in (LOST, DAMAGED)), key=lambda op: op.index)


def find_wrong_values(may_be_collected: Callable[[History, Op], bool], history: History) -> Iterator[Finding]:
    """Find the reads that prove a lost or a damaged value.

    ``may_be_collected`` says whether the operation with this completion may have read below the safe point.
    """
    for op in failed_at_values(history):
        who = f"the {op.f} by process {op.process}"
        facts = Facts.of_message(str(op.error[-1] if isinstance(op.error, list) else op.error))
        if op.error_word == DAMAGED:
            yield DAMAGED, [op.index], f"{who} read a value that was never written: {facts.message}", facts
        elif not may_be_collected(history, op):
            yield (
                LOST,
                [op.index],
                f"{who} found a version without its value, above the safe point: {facts.message}",
                facts,
            )
