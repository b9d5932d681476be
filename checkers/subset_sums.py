"""Decides whether some of a number of transfers explain a change of balances. A counter is a bank of two accounts.

The question is NP-hard, so a search has a limit. It counts steps, not seconds: a history has one verdict on every
machine.
"""

from collections import Counter
from collections.abc import Mapping
from typing import Final, NamedTuple

MOST_MOVES: Final = 300  # different moves in a search, each a level of recursion


class Move(NamedTuple):
    """A positive amount that leaves one account and reaches another one."""

    source: int
    target: int
    amount: int

    def back(self) -> Move:
        """Return the move that undoes this one."""
        return Move(self.target, self.source, self.amount)


class StepBudget:
    """The steps that all searches of a check may still take."""

    def __init__(self, steps: int) -> None:
        self.steps = steps


class _TooLarge(Exception):
    pass


class Sums:
    """The changes that result if each move happens at most so many times.

    The search decides all moves of one account before those of the next one, and begins with the account that has the
    fewest. It tries only those numbers of a move after which the later moves can still reach both balances.
    """

    def __init__(self, moves: Mapping[Move, int]) -> None:
        degree = Counter(account for move in moves for account in move[:2])
        rank = {account: at for at, account in enumerate(sorted(degree, key=degree.__getitem__))}
        ordered = sorted(moves, key=lambda move: (*sorted((rank[move.source], rank[move.target])), -move.amount))
        self._rank = rank
        low, high = [0] * len(rank), [0] * len(rank)
        self._levels: list[tuple[int, ...]] = []
        for move in reversed(ordered):
            source = rank[move.source]
            target = rank[move.target]
            times = moves[move]
            later = low[source], high[source], low[target], high[target]
            self._levels.append((source, target, move.amount, times, *later))
            low[source] -= move.amount * times
            high[target] += move.amount * times
        self._levels.reverse()
        self._dead_ends: set[tuple[int, ...]] = set()
        self._steps = 0

    def contains(self, change: Mapping[int, int], budget: StepBudget, most_steps: int) -> bool | None:
        """Return whether a subset of the moves adds up to ``change``, by account; None if the search gave up.

        The search takes at most ``most_steps`` steps, and deducts them from ``budget``.
        """
        rest = [0] * len(self._rank)
        for account, amount in change.items():
            if account in self._rank:
                rest[self._rank[account]] = amount
            elif amount:
                return False
        if len(self._levels) > MOST_MOVES:
            return None
        self._steps = allowed = min(most_steps, budget.steps)
        try:
            return self._search(0, rest)
        except _TooLarge:
            return None
        finally:
            budget.steps -= allowed - self._steps + 1

    def _search(self, level: int, rest: list[int]) -> bool:
        if not any(rest):
            return True
        state = (level, *rest)
        if level == len(self._levels) or state in self._dead_ends:
            return False
        source, target, amount, times, source_low, source_high, target_low, target_high = self._levels[level]
        of_source, of_target = rest[source], rest[target]
        least = max(0, -(min(of_source - source_low, target_high - of_target) // amount))
        most = min(times, min(source_high - of_source, of_target - target_low) // amount)
        for number in range(most, least - 1, -1):
            self._steps -= 1 + len(rest) // 32
            if self._steps < 0:
                raise _TooLarge
            rest[source], rest[target] = of_source + number * amount, of_target - number * amount
            if self._search(level + 1, rest):
                return True
        rest[source], rest[target] = of_source, of_target
        self._dead_ends.add(state)
        return False
