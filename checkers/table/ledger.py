"""Derives the state of a bank's accounts at each timestamp from its transfers, without the coprocessor's answers.

The state of an account follows from the set of its committed transfers, whatever their order: their amounts give its
balance, and their number its version. A transfer of unknown outcome has no commit timestamp. But the account
records that point reads have returned give bounds for its commit:

- The transfer had committed by the timestamp of a record that names it as a writer.
- It had not committed at a timestamp at which the other transfers alone explain the version of one of its accounts.

Between these bounds the transfer is in doubt, and both outcomes count as right.
"""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from quorumquake.harness.core.op import FAIL, OK, Op
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE
from quorumquake.harness.history.history import History


class Account(NamedTuple):
    """The state of an account.

    Attributes:
        balance: its money.
        version: the number of its transfers.
        openings: how often the account was opened, minus how often it was closed. Above 0, the account has a row.
        writer: the position in the history of its last transfer; -1 if it has had none.
    """

    balance: int = 0
    version: int = 0
    openings: int = 0
    writer: int = -1


Accounts = dict[int, Account]
_Sighting = tuple[int, Sequence[Sequence[int]]]  # a timestamp, and records that were the newest ones at it


@dataclass
class Transfer:
    """A transfer that has not failed. If it committed, its commit timestamp is above ``after`` and at most ``by``."""

    position: int
    value: dict[str, Any]
    after: float
    by: float

    @property
    def accounts(self) -> tuple[int, int]:
        """The account that pays, and the account that receives."""
        return self.value["from"], self.value["to"]

    def apply(self, accounts: Accounts) -> None:
        """Update both accounts of the transfer in ``accounts``."""
        amount = self.value["amount"]
        closed = 1 if self.value.get("closes") else 0
        opened = 1 if "last" in self.value else 0
        changes = ((-amount, -closed), (amount, opened))
        for number, (money, openings) in zip(self.accounts, changes, strict=True):
            old = accounts.get(number, Account())
            accounts[number] = Account(old.balance + money, old.version + 1, old.openings + openings, self.position)


class Ledger:
    """Goes through the commits of a history in the order of their timestamps.

    Attributes:
        accounts: their state after the transfers that had certainly committed at the last timestamp of ``advance``.
    """

    def __init__(self, history: History, balances: Sequence[int]) -> None:
        self.accounts: Accounts = {number: Account(balance, openings=1) for number, balance in enumerate(balances)}
        transfers = list(_transfers(history))
        self._unknown = [transfer for transfer in transfers if transfer.by == math.inf]
        if self._unknown:
            _narrow_bounds(self._unknown, transfers, list(_sightings(history)))
        self._waiting = sorted(transfers, key=lambda transfer: transfer.by, reverse=True)

    def advance(self, ts: int, position: int) -> list[Transfer]:
        """Apply the commits up to ``ts``. Return the transfers in doubt at ``ts`` that began before ``position``."""
        while self._waiting and self._waiting[-1].by <= ts:
            self._waiting.pop().apply(self.accounts)
        return [
            transfer for transfer in self._unknown if transfer.after < ts < transfer.by and transfer.position < position
        ]


def _transfers(history: History) -> Iterator[Transfer]:
    for call in history.ops(INVOKE_CODE):
        if call.f == "transfer":
            end = history.op(max(int(history.pair[call.index]), call.index))
            if end.type != FAIL:
                commit_ts = end.value.get("commit_ts") if end.type == OK else None
                yield Transfer(call.index, end.value, end.value.get("ts") or 0, commit_ts or math.inf)


def _sightings(history: History) -> Iterator[_Sighting]:
    for op in history.ops(OK_CODE):
        if ts := _seen_at(op):
            yield ts, op.value.get("read", ())


def _seen_at(op: Op) -> int:
    """Return a timestamp at which the records that an operation has read were the newest ones; 0 if there is none."""
    if op.f == "transfer":
        commit_ts = op.value.get("commit_ts")
        return commit_ts - 1 if commit_ts else 0
    if op.f in ("read", "readback"):
        return op.value.get("ts") or 0
    return 0


def _narrow_bounds(unknown: Sequence[Transfer], transfers: Sequence[Transfer], sightings: Sequence[_Sighting]) -> None:
    """Narrow ``after`` and ``by`` of the transfers of unknown outcome."""
    by_id = {transfer.value["id"]: transfer for transfer in unknown}
    waiting = list(sightings)
    while waiting:
        ts, records = waiting.pop()
        for writer in (by_id.get(number) for record in records for number in record[3:]):
            if writer and ts < writer.by:
                writer.by = ts
                waiting.append((ts, writer.value.get("read", ())))  # the records that it read were committed too
    explained = _explained(transfers, sightings)
    for transfer in unknown:
        for times in (explained[account] for account in transfer.accounts):
            if before := bisect_left(times, transfer.by):
                transfer.after = max(transfer.after, times[before - 1])


def _explained(transfers: Iterable[Transfer], sightings: Iterable[_Sighting]) -> defaultdict[int, list[int]]:
    """Return for each account the sorted timestamps at which its version equals its number of certain commits."""
    certain: defaultdict[int, list[float]] = defaultdict(list)
    for transfer in sorted(transfers, key=lambda transfer: transfer.by):
        for account in transfer.accounts:
            certain[account].append(transfer.by)
    found: defaultdict[int, list[int]] = defaultdict(list)
    for ts, records in sorted(sightings, key=lambda sighting: sighting[0]):
        for account, _, version, *_ in records:
            if bisect_right(certain[account], ts) == version:
                found[account].append(ts)
    return found
