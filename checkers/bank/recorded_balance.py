"""Checks the sum of all balances in a history whose set-up is unknown."""

from __future__ import annotations

import numpy as np

from quorumquake.checkers.arrays import distinct
from quorumquake.checkers.bank.balance import TotalBalance, temporary_accounts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict


class RecordedBalance:
    """``TotalBalance`` for the accounts in the history, and the total of ``--total`` or of their first versions."""

    name = TotalBalance.name

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History`` with the columns of ``checkers.bank.columns``."""
        first = np.flatnonzero(history.rows["version"] == 0)
        accounts, places = np.unique(history.rows["account"][first], return_index=True)
        known = distinct(history.rows["account"])
        total = context.options.get("total")
        if total is None:
            if not len(known) or not np.array_equal(accounts, np.arange(len(known))):
                return Verdict(self.name, valid=True, note="the total is unknown; --total sets it")
            total = int(history.rows["balance"][first[places]].sum())
        permanent = np.setdiff1d(known, temporary_accounts(history))
        return TotalBalance(len(permanent), total).check(history, context)
