"""Finds reads of a bank that are not one starting state plus a set of transfers.

For each read some transfers are *owed*: it must hold them. Others are *open*: it may hold them. Its balances without
the owed transfers and without some open ones are the starting state, which must be the same for all reads.

First, each account by itself: a read allows a range of starting balances, and all ranges must overlap. This is exact
for reads without open transfers. Then a search with a limit (``checkers.subset_sums``) takes all accounts together. It
compares each read with the *anchor*, the read with the fewest open transfers. Neither step can raise a false alarm.
"""

from collections import Counter
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.bank.books import Books
from quorumquake.checkers.evidence import Explained
from quorumquake.checkers.subset_sums import MOST_MOVES, Move, StepBudget, Sums
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE

_STEPS: Final = 200_000  # of all searches together, about half a second
_STEPS_OF_FINAL_READ: Final = 100_000
_STEPS_OF_READ: Final = 4_000
_FAILURES: Final = 4  # after so many searches gave up, the larger ones would, too
_STARTS: Final = 256  # starting states that are tried one by one
_NAMED: Final = 3  # other reads in an explanation


class BalanceConflict(NamedTuple):
    """A read that contradicts other reads. ``account`` is set if the balance of one account proves the conflict."""

    read: int
    others: list[int]
    account: int | None = None


class Reconciliation:
    """Compares the reads with the transfers.

    Args:
        books: the reads and transfers.
        since: for each read, the transfers that were acknowledged before this position are owed.
        until: for each read, only the transfers that began before this position count.

    Attributes:
        conflicts: what contradicts the transfers.
        unsearched: the number of reads that only the ranges have checked.
    """

    def __init__(self, books: Books, since: Longs, until: Longs) -> None:
        self._books = books
        self._since = since
        self._until = until
        counts = (books.transfers.outcome != FAIL_CODE) & (books.amount > 0)
        self._moves = np.stack((books.source, books.target, books.amount), axis=1)[counts]
        self._invoked = books.transfers.invoked[counts]
        self._acknowledged = books.acknowledged[counts]
        self._begun = np.searchsorted(self._invoked, until)
        self._open = self._begun - np.searchsorted(np.sort(self._acknowledged), since)
        owed_out, owed_in = self._flows(self._acknowledged, since)
        all_out, all_in = self._flows(self._invoked, until)
        self._rest = books.balances + owed_out - owed_in  # the starting state plus open transfers
        self._low = self._rest - (all_in - owed_in)
        self._high = self._rest + (all_out - owed_out)
        self._anchor = int(np.argmin(self._open))
        self.unsearched = 0
        self.conflicts = self._compare_ranges() or self._search()

    def _flows(self, positions: Longs, ends: Longs) -> list[Longs]:
        """Return two tables by read and account: the money that left, and the money that arrived.

        A transfer counts for a read if its entry in ``positions`` is below the read's entry in ``ends``.
        """
        distinct, place = np.unique(ends, return_inverse=True)
        first_end = np.searchsorted(distinct, positions, side="right")
        flows = []
        for side in (0, 1):
            table = np.zeros((len(distinct) + 1, self._books.balances.shape[1]), np.int64)
            np.add.at(table, (first_end, self._moves[:, side]), self._moves[:, 2])
            flows.append(np.cumsum(table, axis=0, out=table)[place])
        return flows

    def _compare_ranges(self) -> list[BalanceConflict]:
        low = self._low
        high = self._high
        anchor = self._anchor
        apart = (low > high[anchor]) | (high < low[anchor])
        if apart.any():
            reads = np.flatnonzero(apart.any(axis=1))
            accounts = apart[reads].argmax(axis=1)
            return [
                BalanceConflict(read, [anchor], at) for read, at in zip(reads.tolist(), accounts.tolist(), strict=True)
            ]
        disjoint = np.flatnonzero(low.max(axis=0) > high.min(axis=0))
        if len(disjoint):
            account = int(disjoint[0])
            early, late = sorted((int(low[:, account].argmax()), int(high[:, account].argmin())))
            return [BalanceConflict(late, [early], account)]
        return []

    def _open_moves(self, read: int, budget: StepBudget) -> Counter[Move]:
        begun = self._begun[read]
        moves = self._moves[:begun][self._acknowledged[:begun] > self._since[read]]
        budget.steps -= 20 + int(begun) // 2_000 + len(moves) // 3
        return Counter({Move(*move): times for move, times in Counter(map(tuple, moves.tolist())).items()})

    def _search(self) -> list[BalanceConflict]:
        anchor = self._anchor
        final = self._books.final
        budget = StepBudget(_STEPS)
        of_anchor = self._open_moves(anchor, budget)
        starts = _starting_states(self._rest[anchor], of_anchor)
        back: Counter[Move] = Counter()
        if starts is None:  # each read gets its own choice of the anchor's open transfers
            starts = [self._rest[anchor]]
            back = Counter({move.back(): times for move, times in of_anchor.items()})
        reads = np.lexsort((self._open, ~final))
        reads = reads[(self._open[reads] > 0) & (reads != anchor)].tolist()
        conflicts = []
        others = [anchor]
        failures = 0
        fitting: set[tuple[int, int, bytes]] = set()
        self.unsearched = len(reads)
        for read in reads:
            if budget.steps <= 0 or failures >= _FAILURES:
                break
            state = int(self._begun[read]), int(self._open[read]), self._rest[read].tobytes()
            if state in fitting:
                self.unsearched -= 1
                continue
            moves = self._open_moves(read, budget) + back
            budget.steps -= 3 * min(len(moves), MOST_MOVES)
            sums = Sums(moves)
            steps = _STEPS_OF_FINAL_READ if final[read] else _STEPS_OF_READ
            answers = [sums.contains(_by_account(self._rest[read] - start), budget, steps) for start in starts]
            left = [start for start, answer in zip(starts, answers, strict=True) if answer is not False]
            if None in answers:
                failures += 1
            else:
                self.unsearched -= 1
            if not left:
                conflicts.append(BalanceConflict(read, others[: _NAMED + 1]))
                continue
            if len(left) < len(starts):
                starts = left
                others = [*others, read]
            if None not in answers:
                fitting.add(state)
        return sorted(conflicts)

    def explain(self, conflict: BalanceConflict) -> Explained:
        """Say what a read found, and what the other reads and the transfers allow."""
        books = self._books
        read, others, account = conflict
        ops = [int(books.reads.invoked[number]) for number in (read, *others)]
        other = others[0]
        if account is None:
            after = ", ".join(map(books.describe_read, others))
            return ops, f"no possible set of transfers explains {books.describe_read(read)} together with {after}."
        found = int(books.balances[read, account])
        low = found + int(self._low[other, account] - self._high[read, account])
        high = found + int(self._high[other, account] - self._low[read, account])
        text = (
            f"{books.describe_read(read)} found {found} in account {books.account_name(account)}. Since "
            f"{books.describe_read(other)} found {books.balances[other, account]}, the transfers allow "
            f"{f'only {low}' if low == high else f'{low} to {high}'}."
        )
        causes = self._causes(read, other)
        if causes:
            text += f" The difference is as if {', or '.join(causes.values())}."
        return [*ops, *(int(books.transfers.invoked[transfer]) for transfer in causes)], text

    def _causes(self, read: int, other: int) -> dict[int, str]:
        """Find transfers that alone explain the difference between two reads; return a phrase by transfer number."""
        books = self._books
        excess = self._rest[read] - self._rest[other]
        if self._open[read] or self._open[other] or np.count_nonzero(excess) != 2:
            return {}
        source, target = excess.argmin(), excess.argmax()
        invoked, outcome = books.transfers.invoked, books.transfers.outcome
        between = (books.amount == excess[target]) & (invoked < self._until[read]) & (invoked > self._since[other])
        forth: Mask = between & (books.source == source) & (books.target == target)
        back: Mask = between & (books.source == target) & (books.target == source)
        causes = {}
        for fits, what in (
            (back & (outcome == OK_CODE), "were missing"),
            (forth & (outcome == OK_CODE), "had happened twice"),
            (forth & (outcome == FAIL_CODE), "had happened although it failed"),
        ):
            if fits.any():
                transfer = int(fits.argmax())
                alike = " or one like it" if fits.sum() > 1 else ""
                causes[transfer] = f"{books.describe_transfer(transfer)}{alike} {what}"
        return causes


def _by_account(change: Longs) -> dict[int, int]:
    accounts = np.flatnonzero(change)
    return dict(zip(accounts.tolist(), change[accounts].tolist(), strict=True))


def _starting_states(balances: Longs, moves: Counter[Move]) -> list[Longs] | None:
    """Return all starting balances from which a subset of the transfers in ``moves`` leads to ``balances``.

    Return None if there are too many.
    """
    states = {balances.tobytes(): balances}
    for move in moves.elements():
        for state in list(states.values()):
            before = state.copy()
            before[move.source] += move.amount
            before[move.target] -= move.amount
            states[before.tobytes()] = before
        if len(states) > _STARTS:
            return None
    return list(states.values())
