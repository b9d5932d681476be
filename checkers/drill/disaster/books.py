"""The transfers from before a forced recovery, with their commit times and what the audit found of them."""

from typing import NamedTuple

import numpy as np

from quorumquake.checkers.arrays import places_in, rows_of
from quorumquake.checkers.bank.columns import READ
from quorumquake.checkers.drill.disaster.promise import Promise
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.checkers.payments.audit import ACCOUNT, CHANGE, Audit
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History


class Breaches(NamedTuple):
    """The transfers that contradict a promise, as masks.

    Attributes:
        missing: the transfer had to survive, but lacks its debit, its credit or both.
        torn: the transfer was allowed to be lost, but only its debit or only its credit survived.
        extra: the transfer committed after the recovery point, but survived.
    """

    missing: Mask
    torn: Mask
    extra: Mask


class Books:
    """The accounts, amounts and times of the audited transfers. Each array has an entry for each transfer.

    Attributes:
        sources, targets: the account that pays, and the account that receives.
        began, ended: the times of the invocation and of the completion; ``ended`` is ``NEVER`` without a completion.
    """

    def __init__(self, history: History, audit: Audit) -> None:
        self._history = history
        self._audit = audit
        invoked, completed = audit.transfers.invoked, audit.transfers.completed
        self.sources, self.targets, self.amounts = (history.fields[name][invoked] for name in ("from", "to", "amount"))
        self.began = history.time[invoked]
        self.ended = np.where(completed >= 0, history.time[completed], NEVER)
        self.commit_ts = np.where(audit.is_owed, history.fields["commit_ts"][completed], -1)

    def breaches(self, promise: Promise, unvouched: list[int]) -> Breaches:
        """Compare the transfers from before the recovery with a promise.

        If the promise is a recovery point, ignore the debits and credits in ``unvouched`` accounts.
        """
        audit = self._audit
        is_judged = audit.is_closed & (promise.keeps != "nothing")
        exempt = unvouched if promise.keeps == "point" else []
        has_source, has_target = (is_judged & ~np.isin(accounts, exempt) for accounts in (self.sources, self.targets))
        lacks = (has_source & ~audit.has_debit) | (has_target & ~audit.has_credit)
        shows = (has_source & audit.has_debit) | (has_target & audit.has_credit)
        point = promise.point if promise.keeps == "point" else NEVER - 1
        missing = lacks & (self._latest_commit() <= point)
        extra = shows & (self._earliest_commit() > point)
        return Breaches(missing, lacks & shows & ~missing & ~extra, extra)

    def shown_at(self) -> Longs:
        """Return when a client first learnt that the transfer had committed: by its answer, or by reading it."""
        return np.minimum(np.where(self._audit.is_owed, self.ended, NEVER), self._least_of_readers(self._history.time))

    def _latest_commit(self) -> Longs:
        """Return the commit timestamp, or else the lowest timestamp at which an operation saw the transfer."""
        fields = self._history.fields
        read_at = np.where(fields["ts"] > 0, fields["ts"], fields["commit_ts"])
        return np.where(self.commit_ts > 0, self.commit_ts, self._least_of_readers(read_at))

    def _least_of_readers(self, values: Longs) -> Longs:
        """Return the least positive value among the completions that saw the transfer; ``NEVER`` if none did."""
        history = self._history
        readers = np.flatnonzero((history.type == OK_CODE) & (values > 0))
        reader, rows = rows_of(history, readers)
        place = places_in(self._audit.ids, history.rows["writer"][rows])
        is_seen = (place >= 0) & (history.rows["kind"][rows] == READ)
        least = np.full(len(self.commit_ts), NEVER, np.int64)
        np.minimum.at(least, place[is_seen], values[readers[reader[is_seen]]])
        return least

    def _earliest_commit(self) -> Longs:
        """Return the commit timestamp, or else one more than the highest timestamp from before the transfer began."""
        known = np.maximum.accumulate(self._history.fields["ts"])
        return np.where(self.commit_ts > 0, self.commit_ts, known[self._audit.transfers.invoked] + 1)

    def balances(self) -> dict[int, int]:
        """Return the balance of each account from before the recovery that still exists."""
        return {account: balance for page in self._audit.pages for account, balance in page.closed or ()}

    def changes(self, accounts: int) -> Longs:
        """Return for each account the sum of its evidence."""
        evidence = self._audit.evidence
        evidence = evidence[(evidence[:, ACCOUNT] >= 0) & (evidence[:, ACCOUNT] < accounts)]
        total = np.zeros(accounts, np.int64)
        np.add.at(total, evidence[:, ACCOUNT], evidence[:, CHANGE])
        return total
