"""Check the bank's money: the total, the balances, and what each transfer did.

These checks decide less than strict serializability does, but everybody understands what they report. The first four
anomalies have the names of Jepsen's bank test:

- ``wrong-total``: the balances in a read of all accounts do not add up to the total;
- ``negative-balance``: a committed operation read or wrote a balance below zero;
- ``missing-account``, ``unexpected-account``: a read of all accounts returned too few, or one that was never created;
- ``corrupt``: a record does not match its SHA-256 or its form;
- ``wrong-arithmetic``: the records that a transfer wrote do not follow from those that it read;
- ``wrong-transfer``: they do, but the transfer moved another amount or direction than was requested;
- ``wrong-refusal``: a transfer failed for lack of money, although the balance that it read was enough.
"""

from collections.abc import Callable, Iterable
from typing import Any

import numpy as np

from quorumquake.checkers.anomalies import rank
from quorumquake.checkers.arrays import distinct, f_code, rows_of, running_total
from quorumquake.checkers.bank.columns import CORRUPT, INCOMPLETE, INSUFFICIENT, OPENS, PARTIAL, READ, WRITE
from quorumquake.checkers.bank.readback import HalfCommit, read_back
from quorumquake.checkers.evidence import SHOWN_OF_EACH, Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention_key
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INVOKE_CODE, OK_CODE


class TotalBalance:
    """The checker of every successful read, also at old timestamps, and of every transfer."""

    name = "balance"

    def __init__(self, accounts: int, total: int) -> None:
        """Expect accounts 0 to ``accounts`` - 1, and perhaps others that transfers have opened: ``total`` in all."""
        self._accounts = accounts
        self._total = total

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Check the totals and balances of all reads, and the amounts of all transfers.

        The history needs the columns of ``checkers.bank.columns``.
        """
        del context
        evidence = FoundAnomalies(history.pair)

        def report(name: str, at: Longs, explain: Callable[[Any, Any], str]) -> None:
            """Report the anomaly ``name`` for the completion at each position in ``at``.

            ``explain`` gets the values of the invocation and of the completion.
            """

            def explain_completion(position: int) -> Explained:
                values = [history.op(int(at)).value for at in (history.pair[position], position)]
                return [position], f"{explain(*values)} (index {history.number(position)})."

            evidence.add_all(name, at, explain_completion)

        reads = _BalanceReads(history)
        is_temporary = np.isin(history.rows["account"], temporary_accounts(history))
        temporary = reads.sum_up(is_temporary.astype(np.int64))
        known = reads.sum_up((~is_temporary & (history.rows["account"] < self._accounts)).astype(np.int64))
        is_corrupt = (history.fields["flags"] & CORRUPT) != 0
        readable = ~is_corrupt[reads.at]
        complete = (known == self._accounts) & (reads.count == known + temporary) & readable
        details = {"expected_total": self._total, "reads": len(reads.at), "complete_reads": int(complete.sum())}
        details |= self._check_totals(history, reads, complete, evidence)

        flags = history.fields["flags"][reads.at]
        lacks_one = np.where(flags & PARTIAL, (flags & INCOMPLETE) != 0, known < self._accounts)
        report("missing-account", reads.at[lacks_one & readable], self._explain_missing)
        report("unexpected-account", reads.at[reads.count > known + temporary], self._explain_unexpected)
        report("negative-balance", _negative_balances(history), _explain_negative)
        report("corrupt", np.flatnonzero(is_corrupt & (history.type != INVOKE_CODE)), _explain_corrupt)
        arithmetic, transfer = _wrong_transfers(history)
        report("wrong-arithmetic", arithmetic, _explain_arithmetic)
        report("wrong-transfer", transfer, _explain_transfer)
        report("wrong-refusal", _wrong_refusals(history), _explain_refusal)
        evidence.anomalies.sort(key=lambda anomaly: rank(anomaly.name))
        return evidence.verdict(self.name, details=details)

    def _check_totals(
        self, history: HistoryLike, reads: _BalanceReads, complete: Any, evidence: FoundAnomalies
    ) -> dict[str, Any]:
        """Report the reads with a wrong total, among those that the mask ``complete`` selects.

        Return the ``first``, ``worst`` and ``last`` of them, and the ``lowest`` and ``highest`` wrong total; empty if
        none is wrong.
        """
        half = read_back(history).half
        expected = self._total + reads.missing_money(half)
        expected += reads.missing_money_of_closed(half, temporary_accounts(history), expected)
        wrong = np.flatnonzero(complete & (reads.sum != expected))
        if not len(wrong):
            return {}
        sums = reads.sum[wrong]
        worst = int(np.argmax(np.abs(sums - expected[wrong])))

        def explain(read: int) -> Explained:
            total = int(reads.sum[read])
            right = int(expected[read])
            position = int(reads.at[read])
            half = "" if right == self._total else f", with the half commits that it saw {right}"
            return [position], (
                f"a read saw {total} in all accounts together, {total - right:+d} against the total of {self._total}"
                f"{half} (index {history.number(position)})."
            )

        # The first, the worst and the last are explained in any case.
        order = list(dict.fromkeys([0, worst, len(wrong) - 1, *range(min(len(wrong), SHOWN_OF_EACH))]))
        evidence.add_all("wrong-total", np.concatenate((wrong[order], np.delete(wrong, order))), explain)
        details: dict[str, Any] = {
            name: {"index": history.number(int(reads.at[wrong[place]])), "total": int(sums[place])}
            for name, place in (("first", 0), ("worst", worst), ("last", len(wrong) - 1))
        }
        return {**details, "lowest": int(sums.min()), "highest": int(sums.max())}

    def _explain_missing(self, _: Any, done: Any) -> str:
        seen = {record[0] for record in done.get("read", [])}
        if done.get("accounts") is not None:
            return f"a read did not return {_listed(set(done['accounts']) - seen)}"
        return f"a read of all accounts did not return {_listed(set(range(self._accounts)) - seen)}"

    def _explain_unexpected(self, _: Any, done: Any) -> str:
        strange = {record[0] for record in done["read"] if record[0] >= self._accounts}
        return f"a read returned {_listed(strange)}, which was never created"


def temporary_accounts(history: HistoryLike) -> Longs:
    """Return the accounts that transfers have opened, or tried to."""
    opens = (history.fields["flags"] & OPENS) != 0
    return distinct(history.fields["to"][opens])


class _BalanceReads:
    """The successful reads of all accounts.

    Attributes:
        at: the positions of their completions.
        count: the number of accounts that each returned.
        sum: the sum of the balances.
    """

    def __init__(self, history: HistoryLike) -> None:
        self._history = history
        self._rows = history.rows
        self._row_start = history.row_start
        self.at = np.flatnonzero((history.type == OK_CODE) & (history.f == f_code(history, "read")))
        self.count = self._row_start[self.at + 1] - self._row_start[self.at]
        self.sum = self.sum_up(self._rows["balance"])

    def sum_up(self, values: Longs) -> Longs:
        """Return for each read the sum of ``values`` over its account records. ``values`` has one entry per record."""
        # Unlike reduceat, differences of running totals are right for reads without rows, too.
        running = running_total(values)
        return running[self._row_start[self.at + 1]] - running[self._row_start[self.at]]

    def missing_money(self, half: list[HalfCommit]) -> Longs:
        """Return for each read how much the partially applied commits that it saw change the total."""
        account, version = self._rows["account"], self._rows["version"]
        changes: dict[int, list[tuple[int, int]]] = {}
        for row in (row for partial in half for row in partial.present):
            changes.setdefault(int(account[row]), []).append((int(version[row]), self.change(row)))
        total = np.zeros(len(account), np.int64)
        for changed, entries in changes.items():
            versions, amounts = (np.array(column, np.int64) for column in zip(*sorted(entries), strict=True))
            rows = np.flatnonzero(account == changed)
            total[rows] = running_total(amounts)[np.searchsorted(versions, version[rows], side="right")]
        return self.sum_up(total)

    def missing_money_of_closed(self, half: list[HalfCommit], temporary: Longs, expected: Longs) -> Longs:
        """Return for each read how much partially applied commits change the total in accounts that the read lacks.

        Such an account was closed, so no version shows whether the read saw the commit, and the order in time decides.
        If both ran at the same time, the sum of the read decides.

        ``temporary`` lists the accounts that transfers opened. ``expected`` is each read's total without this change.
        """
        change = np.zeros(len(self.at), np.int64)
        undecided = np.zeros(len(self.at), bool)
        possible: list[tuple[int, Mask]] = []
        for row in (row for partial in half for row in partial.present if self._rows["account"][row] in temporary):
            closed = self.sum_up((self._rows["account"] == self._rows["account"][row]).astype(np.int64)) == 0
            before, after = self._order(row)
            change += np.where(closed & after, self.change(row), 0)
            possible.append((self.change(row), closed & ~before & ~after))
            undecided |= possible[-1][1]
        for read in np.flatnonzero(undecided & (self.sum != expected + change)).tolist():
            sums = {0}
            for amount, concerned in possible:
                sums |= {subtotal + amount for subtotal in sums if concerned[read]}
            missing = int(self.sum[read] - expected[read] - change[read])
            change[read] += missing if missing in sums else 0
        return change

    def _order(self, row: int) -> tuple[Mask, Mask]:
        """Return masks of the reads before and of the reads after the transfer that wrote the record ``row``."""
        completed = int(np.searchsorted(self._history.row_start, row, side="right")) - 1
        ts = self._history.fields["ts"][self.at]
        commit_ts = self._history.fields["commit_ts"][completed]
        before = self.at < self._history.pair[completed]
        after = self._history.pair[self.at] > completed
        return np.where(ts < 0, before, ts < commit_ts), np.where(ts < 0, after, ts >= commit_ts)

    def change(self, written: int) -> int:
        """Return by how much a transfer changed a balance. ``written`` is the index of the record that it wrote."""
        account, balance = self._rows["account"], self._rows["balance"]
        begin = int(self._row_start[np.searchsorted(self._row_start, written, side="right") - 1])
        read = begin + int(np.flatnonzero(account[begin:written] == account[written])[0])
        return int(balance[written] - balance[read])


def _negative_balances(history: HistoryLike) -> Longs:
    rows = np.flatnonzero(history.rows["balance"] < 0)
    at = distinct(np.searchsorted(history.row_start, rows, side="right") - 1)
    return at[history.type[at] == OK_CODE]


def _wrong_transfers(history: HistoryLike) -> tuple[Longs, Longs]:
    """Find wrong committed transfers, and return the positions of their completions in two arrays.

    In the first, the written records contradict the read ones. In the second, they contradict the request.
    """
    at = np.flatnonzero((history.type == OK_CODE) & (history.f == f_code(history, "transfer")))
    at = at[history.row_start[at + 1] - history.row_start[at] == 4]
    first = history.row_start[at]
    columns = history.rows
    shaped = (columns["kind"][first + 1] == READ) & (columns["kind"][first + 2] == WRITE)
    at, first = at[shaped], first[shaped]
    account, balance, version = (columns[name] for name in ("account", "balance", "version"))
    # The two writes may have either order.
    swapped = account[first] != account[first + 2]
    one, other = first + 2 + swapped, first + 3 - swapped
    fits = balance[first] + balance[first + 1] == balance[one] + balance[other]
    for read, written in ((first, one), (first + 1, other)):
        fits &= account[read] == account[written]
        fits &= version[written] == version[read] + 1
        fits &= columns["previous"][written] == columns["writer"][read]
    fields = history.fields
    invoked = history.pair[at]
    amount = fields["amount"][invoked]
    requested = balance[one] - balance[first] == np.where(account[first] == fields["from"][invoked], -amount, amount)
    for name in ("from", "to", "amount"):
        requested &= fields[name][at] == fields[name][invoked]
    return at[~fits], at[fits & ~requested]


def _wrong_refusals(history: HistoryLike) -> Longs:
    """Return the completion positions of transfers that failed for lack of money, but had read enough money."""
    fields = history.fields
    at = np.flatnonzero((fields["flags"] & INSUFFICIENT != 0) & (history.type == FAIL_CODE))
    owner, rows = rows_of(history, at)
    of_source = history.rows["account"][rows] == fields["from"][at[owner]]
    enough = history.rows["balance"][rows] >= fields["amount"][at[owner]]
    return at[distinct(owner[of_source & enough])]


def _listed(accounts: Iterable[int]) -> str:
    some = sorted(accounts)[:SHOWN_OF_EACH]
    return f"account{'s' if len(some) > 1 else ''} {', '.join(str(mention_key(key)) for key in some)}"


def _explain_negative(_: Any, done: Any) -> str:
    account, balance, *_ = min(done.get("read", []) + done.get("write", []), key=lambda record: record[1])
    return f"account {mention_key(account)} had a balance of {balance}"


def _explain_corrupt(_: Any, done: Any) -> str:
    return f"the record of {_listed({account for account, _ in done['corrupt']})} was not as it had been written"


def _explain_arithmetic(_: Any, done: Any) -> str:
    return f"a transfer read {done['read']} and wrote {done['write']}, which does not follow"


def _request(value: Any) -> str:
    return f"a transfer of {value['amount']} from account {value['from']} to account {value['to']}"


def _explain_transfer(asked: Any, done: Any) -> str:
    moved = f"which read {done['read']} and wrote {done['write']}"
    return f"{_request(asked)} was requested, but the client reports {_request(done)}, {moved}"


def _explain_refusal(asked: Any, done: Any) -> str:
    return f"{_request(asked)} failed for lack of money, but it had read {done['read']}"


class RecordedBalance:
    """Checks a bank with an unknown set-up. The expected total comes from ``--total`` or from the first versions."""

    name = TotalBalance.name

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Derive the accounts and the expected total, then run ``TotalBalance``. Pass if the total is unknown.

        The history needs the columns of ``checkers.bank.columns``.
        """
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
