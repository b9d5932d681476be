"""Judges the final audit of the workload ``payments``, and names each transfer that is lost.

- ``lost-transfer``: it was acknowledged, and has left no evidence.
- ``half-transfer``: it has left the evidence of its debit or of its credit, but not both.
- ``refused-but-executed``: it has failed for certain, and has left evidence.
- ``unexpected-evidence``: no transfer of the history has written this entry.
- ``wrong-balance``: a balance is not the initial balance plus the evidence of its account.
"""

from typing import Final

import numpy as np

from quorumquake.checkers.arrays import rows_of
from quorumquake.checkers.bank.readback import read_back
from quorumquake.checkers.client_library import blame_client
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention, mention_key, mention_ts, naming
from quorumquake.checkers.payments.audit import ACCOUNT, CHANGE, Audit, audit_of
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE

_SHOWN_OF_KEY: Final = 100  # characters


class AuditChecker:
    """The checker of the audit, for accounts 0 to ``accounts`` - 1 that each begin with ``balance``."""

    name = "audit"

    def __init__(self, accounts: int, balance: int) -> None:
        self._accounts = accounts
        self._balance = balance

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Compare transfers, evidence and balances. The verdict is unknown if the audit is incomplete.

        The history needs the columns of ``checkers.bank.columns``.

        Raises:
            UsageError: a page of the audit is malformed.
        """
        audit = audit_of(history)
        found = FoundAnomalies()
        if not audit.pages:
            return found.verdict(self.name, audit.doubt, shortfall=True)
        narrator = _Narrator(history, audit)
        is_shown = audit.has_debit | audit.has_credit
        is_judged = ~_dropped_by_client(history, audit, context) & ~audit.is_closed
        found.add_all("lost-transfer", np.flatnonzero(audit.is_owed & ~is_shown & is_judged), narrator.lost)
        found.add_all("half-transfer", np.flatnonzero(audit.is_torn & is_judged), narrator.half)
        has_failed = audit.transfers.outcome == FAIL_CODE
        found.add_all("refused-but-executed", np.flatnonzero(has_failed & is_shown), narrator.refused)
        found.add_all("unexpected-evidence", np.flatnonzero(~audit.is_expected), narrator.unexpected)
        strange = [(page.position, key) for page in audit.pages for key in page.strange]
        found.add_all("unexpected-evidence", strange, narrator.strange)
        found.add_all("wrong-balance", self._wrong_balances(history, audit), narrator.wrong_balance)

        is_lost = np.isin(audit.ids, audit.lost)
        money = int(history.fields["amount"][audit.transfers.invoked[is_lost]].sum())
        in_doubt = audit.transfers.outcome == INFO_CODE
        details = {
            "acknowledged": int(audit.is_owed.sum()),
            "lost": int(is_lost.sum()),
            "lost_money": money,
            "in_doubt": int(in_doubt.sum()),
            "committed_in_doubt": int((in_doubt & is_shown).sum()),
        }
        verdict = found.verdict(self.name, audit.doubt, details=details, shortfall=bool(audit.doubt))
        if (lost := details["lost"]) and not audit.is_closed[is_lost].all():
            verdict.note = f"the audit misses {count(lost, 'acknowledged transfer')}, with {money:,} in all"
        return verdict

    def _wrong_balances(self, history: HistoryLike, audit: Audit) -> list[list[int]]:
        """Return the page, the account, the found and the expected balance of each account whose balance is wrong."""
        evidence = audit.evidence
        is_known = (evidence[:, ACCOUNT] >= 0) & (evidence[:, ACCOUNT] < self._accounts)
        right = np.full(self._accounts, self._balance, np.int64)
        np.add.at(right, evidence[is_known, ACCOUNT], evidence[is_known, CHANGE])
        positions = np.array([page.position for page in audit.pages], np.int64)
        page, rows = rows_of(history, positions)
        table = np.column_stack((positions[page], history.rows["account"][rows], history.rows["balance"][rows]))
        table = table[table[:, 1] < self._accounts]
        table = np.column_stack((table, right[table[:, 1]]))
        return table[table[:, 2] != table[:, 3]].tolist()


def _dropped_by_client(history: HistoryLike, audit: Audit, context: CheckContext) -> Mask:
    """Mark the transfers of which tikv-client has dropped writes. The checker of half commits reports these."""
    half = read_back(history).half if blame_client(context)[1] else []
    return np.isin(audit.ids, history.rows["writer"][[commit.missing[0] for commit in half]])


class _Narrator:
    """Explains the anomalies. A transfer is given by its place in ``Audit.transfers``."""

    def __init__(self, history: HistoryLike, audit: Audit) -> None:
        self._history = history
        self._audit = audit
        self._ends: Longs = np.array([page.position for page in audit.pages], np.int64)

    def lost(self, place: int) -> Explained:
        return self._about(place, "was acknowledged, but is lost", "neither its debit nor its credit")

    def half(self, place: int) -> Explained:
        has, lacks = ("debit", "credit") if self._audit.has_debit[place] else ("credit", "debit")
        mention(Facts(kind=f"no-{lacks}"))
        return self._about(place, f"lacks its {lacks}", f"only its {has}")

    def refused(self, place: int) -> Explained:
        error = self._history.op(int(self._audit.transfers.completed[place])).error_word
        return self._about(place, f"failed with the error {error}, but was carried out", "its evidence")

    def unexpected(self, entry: int) -> Explained:
        account, transfer, change, position = self._audit.evidence[entry].tolist()
        what = f"account {mention_key(account)} has evidence that no transfer wrote"
        return self._on_page(position, what, f"a change of {change:+,} by T{transfer}")

    def strange(self, case: tuple[int, str]) -> Explained:
        position, key = case[0], case[1][:_SHOWN_OF_KEY]
        mention(Facts(stored_keys=(key,)))
        return self._on_page(position, f"the key {key!a} has a value that no transfer wrote", "it")

    def wrong_balance(self, case: list[int]) -> Explained:
        position, account, balance, right = case
        what = f"account {mention_key(account)} is off by {balance - right:+,}"
        return self._on_page(position, what, f"a balance of {balance:,}, and evidence that adds up to {right:,}")

    def _about(self, place: int, what: str, seen: str) -> Explained:
        history = self._history
        invoked = int(self._audit.transfers.invoked[place])
        last = history.op(max(invoked, int(self._audit.transfers.completed[place])))
        value = last.value
        mention(naming(value["from"], value["to"], at=[value.get("commit_ts")]))
        if isinstance(start_ts := (last.ext or {}).get("start_ts"), int):
            mention(Facts(transactions=(start_ts,)))
        transfer = f"T{value['id']}, a transfer of {value['amount']:,} from account {value['from']} to {value['to']},"
        where = f"It has the index {history.number(invoked)}"
        ops = [invoked, *(self._page_of(value[side]) for side in ("from", "to"))]
        return ops, f"{transfer} {what}. {where}, and the audit at {mention_ts(self._audit.ts)} found {seen}."

    def _on_page(self, position: int, what: str, seen: str) -> Explained:
        invoked = int(self._history.pair[position])
        audit = f"The audit at {mention_ts(self._audit.ts)} (index {self._history.number(invoked)})"
        return [invoked], f"{what}. {audit} found {seen}."

    def _page_of(self, account: int) -> int:
        """Return the invocation of the page that read an account; of the first page if none did."""
        page, rows = rows_of(self._history, self._ends)
        return int(self._history.pair[self._ends[page[self._history.rows["account"][rows] == account].max(initial=0)]])
