"""Compares the transfers of a history with what its final audit has found.

The audit is a series of reads at one timestamp. Each is a page: it goes on at the key where the previous one has ended,
and returns the accounts and the evidence up to ``next``.
"""

from typing import Annotated, Any, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, places_in
from quorumquake.checkers.bank.columns import FINAL
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import OK_CODE

# The columns of ``Audit.evidence``.
ACCOUNT, TRANSFER, CHANGE, PAGE = range(4)

_NOT_FINISHED: Final = "the audit did not read all accounts at one timestamp"
_TOO_EARLY: Final = "transfers ended after the audit had begun"

_Int64 = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]


class _PageValue(msgspec.Struct):
    start: str
    ts: int
    next: str | None
    evidence: list[tuple[_Int64, _Int64, _Int64]]
    strange: list[str] = []
    closed: list[tuple[_Int64, _Int64]] | None = None


class Page(NamedTuple):
    """A page of the audit.

    Attributes:
        position: the position of the page's completion in the history.
        strange: the keys on the page that are neither an account nor well-formed evidence.
        closed: after a forced recovery, the even accounts with their balances; otherwise None.
    """

    position: int
    strange: list[str]
    closed: list[tuple[int, int]] | None = None


class Audit(NamedTuple):
    """What the audit has found. Without ``pages`` it proves nothing: no transfer is then lost or found.

    Attributes:
        doubt: why the audit is not complete, as a phrase; empty if it is.
        ts: the timestamp at which it read.
        evidence: a row for each entry: the account, the id of the transfer, the change of the balance, and the
            position of the page.
        is_expected: for each entry, whether it is the debit or the credit of a transfer in the history.
        transfers: all transfers, in the order of their ids. The remaining attributes have an entry for each.
        is_owed: the transfer was acknowledged before the audit began.
        is_closed: the transfer came before a forced recovery, whose promise decides whether it may be lost.
    """

    doubt: str
    ts: int
    pages: list[Page]
    evidence: Longs
    is_expected: Mask
    transfers: Calls
    ids: Longs
    has_debit: Mask
    has_credit: Mask
    is_owed: Mask
    is_closed: Mask

    @property
    def is_torn(self) -> Mask:
        """For each transfer, whether the audit found only its debit or only its credit."""
        return self.has_debit != self.has_credit

    @property
    def is_complete(self) -> bool:
        """Whether the audit read everything after the last transfer. If not, ``lost`` and ``found`` may lack ids."""
        return not self.doubt

    @property
    def lost(self) -> Longs:
        """The ids of the acknowledged transfers that were not found whole, in ascending order."""
        return self.ids[self.is_owed & ~(self.has_debit & self.has_credit)]

    @property
    def found(self) -> Longs:
        """The ids of the transfers that were found, whole or in part, in ascending order."""
        return self.ids[self.has_debit | self.has_credit]


def audit_of(history: HistoryLike) -> Audit:
    """Return what the last whole audit of a history has found. It needs the columns of ``checkers.bank.columns``.

    Raises:
        UsageError: a page is malformed.
    """
    ts, pages, evidence = _last_audit(history)
    fields = history.fields
    transfers = calls_of(history, "transfer")
    transfers = transfers.where(np.argsort(fields["id"][transfers.invoked], kind="stable"))
    ids = fields["id"][transfers.invoked]

    place = places_in(ids, evidence[:, TRANSFER])
    known = np.flatnonzero(place >= 0)
    invoked = transfers.invoked[place[known]]
    is_expected = np.zeros(len(evidence), bool)
    has_debit, has_credit = np.zeros(len(ids), bool), np.zeros(len(ids), bool)
    for has_entry, side, sign in ((has_debit, "from", -1), (has_credit, "to", 1)):
        fits = evidence[known, ACCOUNT] == fields[side][invoked]
        fits &= evidence[known, CHANGE] == sign * fields["amount"][invoked]
        is_expected[known[fits]] = True
        has_entry[place[known[fits]]] = True

    has_ended = (transfers.completed >= 0) & (transfers.completed < (history.pair[pages[0].position] if pages else 0))
    doubt = _NOT_FINISHED if not pages else "" if has_ended.all() else _TOO_EARLY
    is_owed = has_ended & (transfers.outcome == OK_CODE)
    is_closed = (fields["from"][transfers.invoked] % 2 == 0) & any(page.closed is not None for page in pages)
    return Audit(doubt, ts, pages, evidence, is_expected, transfers, ids, has_debit, has_credit, is_owed, is_closed)


def _last_audit(history: HistoryLike) -> tuple[int, list[Page], Longs]:
    """Return the timestamp, the pages and the evidence of the last audit that reached the end of the keys."""
    whole: tuple[int, list[Page], Longs] = (0, [], np.zeros((0, PAGE + 1), np.int64))
    pages: list[Page] = []
    tables: list[Longs] = []
    expected: tuple[str | None, int] | None = None  # the start and the timestamp of the next page
    for position in np.flatnonzero((history.fields["flags"] & FINAL != 0) & (history.type == OK_CODE)).tolist():
        value: Any = history.op(position).value
        if "start" not in value:
            continue
        try:
            page = msgspec.convert(value, _PageValue)
        except msgspec.ValidationError as error:
            raise history.malformed(position, f"not a page of an audit: {error}") from None
        if not page.start:
            pages, tables = [], []
        elif (page.start, page.ts) != expected:
            continue
        expected = (page.next, page.ts)
        pages.append(Page(position, page.strange, page.closed))
        tables.append(np.insert(np.array(page.evidence, np.int64).reshape(-1, PAGE), PAGE, position, axis=1))
        if page.next is None:
            whole = (page.ts, pages, np.concatenate(tables))
    return whole
