"""Recognises histories of older versions of quorumquake by what they lack, and says which checks are left out.

``docs/compatibility.md`` lists the versions. The files of all three have the same version number.
"""

from collections.abc import Sequence

from quorumquake.checkers.bank.columns import BANK_ENCODER, READ_LATER
from quorumquake.checkers.store.snapshots import Snapshots
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History


def missing_checks(history: History, checkers: Sequence[Checker]) -> list[str]:
    """Return a sentence about the checks that the ``checkers`` leave out because the history is too old for them."""
    lacks = ""
    if set(BANK_ENCODER.fields) <= history.fields.keys():
        if (history.fields["flags"] & READ_LATER).any():
            lacks = "when pessimistic transfers read their accounts"
    elif any(isinstance(checker, Snapshots) for checker in checkers):
        notes = (op.ext for op in history.ops(OK_CODE) if op.ext and "written" in op.ext)
        if "writer" not in next(notes, {"writer": ""}):
            lacks = "which versions transactions read and when"
    if not lacks:
        return []
    return [
        f"An older version recorded this history. It did not note {lacks}, so the checks that need it were left out."
    ]
