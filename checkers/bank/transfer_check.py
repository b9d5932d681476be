"""Detects lost and repeated transfers in a bank without versions.

Each read must equal one starting state plus a set of transfers: none failed, none twice, none invoked after the read
ended. A transfer of unknown outcome may be in any later read. Which acknowledged transfers a read must hold depends on
the model: none if it is ``serializable``, all earlier ones if it is ``strict-serializable``. Without a model, only
final reads must hold them. The sets of two reads need not contain each other, so the order of transfers is not checked.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, is_untimed, none_follows
from quorumquake.checkers.bank.books import Books
from quorumquake.checkers.bank.reconciliation import Reconciliation
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.models import STRICT_SERIALIZABLE
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE


class Limits(NamedTuple):
    """What the check has left open.

    Attributes:
        doubt: why the history cannot be called valid; empty if it can.
        unchecked: phrases for the headline.
        unsearched: the number of reads that were only compared with bounds.
    """

    doubt: str = ""
    unchecked: Sequence[str] = ()
    unsearched: int = 0


def check_transfers(history: HistoryLike, reads: Calls, models: Sequence[str], evidence: FoundAnomalies) -> Limits:
    """Add to the evidence the anomalies of the weakest rule that these successful reads break."""
    books = Books(history, reads)
    if len(books.unreadable):
        index = history.number(int(books.unreadable[0]))
        return Limits(f"the amount of the transfer at index {index} is too large, or no whole number like the balances")
    outcome = _reconcile(books, models)
    if books.may_count_from_one and outcome.limits.doubt:
        other = _reconcile(Books(history, reads, from_one=True), models).limits
        if not other.doubt and _unseen_account(books):  # a transfer names the account after the last one
            return other._replace(unchecked=["accounts counted from 1", *other.unchecked])
        if not other.doubt:
            return Limits("the lists of balances fit the transfers only if accounts count from 1: record reads as maps")
    if outcome.found:
        evidence.add_all(outcome.anomaly, outcome.found.conflicts, outcome.found.explain)
    return outcome.limits


class _Outcome(NamedTuple):
    limits: Limits
    anomaly: str = ""
    found: Reconciliation | None = None


def _reconcile(books: Books, models: Sequence[str]) -> _Outcome:
    unseen = _unseen_account(books)
    if unseen and _other_names(books):
        return _Outcome(Limits(unseen))
    *weaker, (anomaly, since, until) = _rules(books, models)
    found = Reconciliation(books, since, until)
    if found.conflicts:
        limits = Limits("an anomaly of transfers may hide others")
        for graver, since, until in weaker:
            if (other := Reconciliation(books, since, until)).conflicts:
                return _Outcome(limits, graver, other)
        return _Outcome(limits, anomaly, found)
    doubt = unseen if _should_be_seen(books) else ""
    if none_follows(books.transfers, books.reads) and (books.balances == books.balances[0]).all():
        doubt = "no read succeeded after a transfer, so all transfers may be lost: end the test with a read"
    return _Outcome(Limits(doubt, _unchecked(books, models), found.unsearched))


def _rules(books: Books, models: Sequence[str]) -> Iterator[tuple[str, Longs, Longs]]:
    """Yield the rules from weak to strong: the anomaly, and ``since`` and ``until`` of a ``Reconciliation``."""
    reads = books.reads
    never, until = np.full(len(reads.invoked), -1), reads.completed
    if is_untimed(books.history):  # any transfer may have begun before any read ended
        end = np.full(len(until), books.history.n)
        yield "impossible-balances", never, end
        until = np.where(books.first, until, end)
    else:
        yield "impossible-balances", never, until
    is_strict = STRICT_SERIALIZABLE in models
    if (is_strict or not models) and books.final.any():
        yield "lost-or-repeated-transfer", np.where(books.final, reads.invoked, never), until
    if is_strict:
        yield "stale-balances", reads.invoked, until


def _unchecked(books: Books, models: Sequence[str]) -> list[str]:
    phrases = [] if books.first.any() else ["no first read, so transfers before the earliest read were not checked"]
    if models and STRICT_SERIALIZABLE not in models:
        phrases.append("lost transfers were not checked")
    elif not books.final.any() and (books.transfers.outcome == OK_CODE).any():
        phrases.append(f"no final read, so {'the last' if models else 'lost'} transfers were not checked")
    return [*phrases, "the order of transfers was not checked"] if models else phrases


def _named(books: Books) -> Longs:
    """Return the accounts of the transfers that may have moved money."""
    moved = (books.transfers.outcome != FAIL_CODE) & (books.amount > 0)
    return np.union1d(books.source[moved], books.target[moved])


def _unseen_account(books: Books) -> str:
    """Return a sentence if no read has one of these accounts."""
    named = _named(books)
    for account in named[~books.shown[named]].tolist():
        return f"no read has the account {books.account_name(account)}: reads must name all accounts as transfers do"
    return ""


def _other_names(books: Books) -> bool:
    """Return whether a balance changes that no transfer names, so that reads may have other names for the accounts."""
    changes = (books.balances != books.balances[0]).any(axis=0)
    changes[_named(books)] = False
    return bool(changes.any())


def _should_be_seen(books: Books) -> bool:
    """Return whether acknowledged transfers changed an account that no read has. A read may leave out empty ones."""
    done = books.acknowledged < books.reads.invoked.max()
    change = np.zeros(len(books.shown), np.int64)
    np.add.at(change, books.target[done], books.amount[done])
    np.subtract.at(change, books.source[done], books.amount[done])
    return bool(change[~books.shown].any() or (done.any() and not books.shown.any()))
