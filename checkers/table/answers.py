"""Compares one answer of a store with the state of the accounts."""

from bisect import bisect_right
from collections import Counter
from typing import NamedTuple

from quorumquake.checkers.table.ledger import Accounts
from quorumquake.harness.core.text import count
from quorumquake.harness.records.table.keys import TABLE_PREFIX, index_key, row_key
from quorumquake.harness.records.table.selects import Part, Query

Row = tuple[int, ...]


class Difference(NamedTuple):
    """An error in an answer. ``words`` follow the name of the query; ``account`` is the affected one, if any."""

    words: str
    account: int | None = None


def compare(query: Query, part: Part, accounts: Accounts) -> Difference | None:
    """Return the first difference between an answer and the accounts; None if the answer is right."""
    numbers = _selected(query, part, accounts)
    if query.adds_up:
        got = [sum(row[column] for row in part.rows) for column in (0, 1)]
        right = [len(numbers), sum(accounts[number].balance for number in numbers)]
        words = f"found {got[1]:,} in {count(got[0], 'account')}, but there were {right[1]:,} in {right[0]:,}"
        return None if got == right else Difference(words)
    rows = [(number, accounts[number].balance, accounts[number].version) for number in numbers]
    if query.kind == "index":
        return _compare_rows([row[::-1] for row in part.rows], [row[:2] for row in rows])
    if query.kind == "lookup":  # in any order; the store fetches only the rows that it leads
        left = {account for _, account in part.entries}
        returned = [*part.rows, *(entry[::-1] for entry in part.entries)]
        return _compare_rows(sorted(returned), sorted(row[:2] if row[0] in left else row for row in rows))
    return _compare_rows(list(part.rows), [row[:1] for row in rows] if query.kind == "accounts" else rows)


def _selected(query: Query, part: Part, accounts: Accounts) -> list[int]:
    """Return the accounts that the answer must cover, in its order."""
    low, high = (TABLE_PREFIX + bytes.fromhex(bound) for bound in part.span)
    bounds = [bound for pair in query.ranges for bound in pair]
    found: list[tuple[bytes, int]] = []
    for number, account in accounts.items():
        is_in_range = bisect_right(bounds, account.balance if query.uses_index else number) % 2
        if is_in_range and account.openings > 0:
            key = index_key(account.balance, number) if query.uses_index else row_key(number)
            if low <= key < high:
                found.append((key, number))
    return [number for _, number in sorted(found, reverse=query.desc)][: query.limit or None]


def _compare_rows(got: list[Row], right: list[Row]) -> Difference | None:
    """Compare rows that begin with their account."""
    if got == right:
        return None
    extra = list((Counter(got) - Counter(right)).elements())
    missing = list((Counter(right) - Counter(got)).elements())
    instead = {row[0]: row for row in missing}
    for row in extra:
        if other := instead.get(row[0]):
            return Difference(f"returned account {row[0]}{_state(row)}, but it was there{_state(other)}", row[0])
    # With a limit, a missing row lets another one in, and an extra row pushes one out. The earlier one is the cause.
    at = next((at for at, pair in enumerate(zip(got, right, strict=False)) if pair[0] != pair[1]), -1)
    if missing and not (extra and at >= 0 and got[at] in extra and right[at] not in missing):
        return Difference(f"left out account {missing[0][0]}{_state(missing[0])}", missing[0][0])
    if extra:
        why = " twice" if extra[0] in right else ", which did not belong there"
        return Difference(f"returned account {extra[0][0]}{_state(extra[0])}{why}", extra[0][0])
    return Difference(f"returned account {got[at][0]} before account {right[at][0]}", got[at][0])


def _state(row: Row) -> str:
    return "".join(f" {words} {value:,}" for words, value in zip(("with", "in version"), row[1:], strict=False))
