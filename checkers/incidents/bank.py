"""Reads the transactions of a bank, whose records name their writer and the writer before."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np

from quorumquake.checkers.bank.columns import CLOSES, FINAL, OPENS, PARTIAL
from quorumquake.checkers.incidents.sources import RecordedCall, new_txn
from quorumquake.checkers.incidents.versions import NOTHING, Kept, Key, TracedTxn, TracedVersions
from quorumquake.checkers.seen import accounts_read, accounts_written
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.op import OK, READBACK
from quorumquake.harness.history.columns import FAIL_CODE, INVOKE_CODE, OK_CODE
from quorumquake.harness.history.history import History

_ID_BITS: Final = 40  # a version is one number: its account, and in these bits its writer


def is_bank(history: History) -> bool:
    """Whether the history has the columns of a bank with versions."""
    return "previous" in history.rows and "flags" in history.fields


def read_bank(history: History, calls: Sequence[RecordedCall]) -> TracedVersions:
    """Return the bank operations in ``calls`` as transactions, with the writer of each version read or replaced.

    The result also says which writes survive in the final reads; that follows from the whole history.
    """
    made = [(_new_txn(call), call[1].value) for call in calls if call[1].f in ("transfer", "read", READBACK)]
    writers = defaultdict(TracedTxn, {0: NOTHING, **{value["id"]: txn for txn, value in made}})
    flags = history.fields["flags"]
    fields = history.fields
    temporary = {*fields["to"][flags & OPENS > 0].tolist(), *fields["from"][flags & CLOSES > 0].tolist()}
    for txn, value in made:
        txn.writes = {account: writers[previous] for account, previous in accounts_written(value)}
    lasting = {account for txn, _ in made for account in txn.writes} - temporary
    for txn, value in made:
        txn.reads = {account: writers[writer] for account, writer in accounts_read(value)}
        if txn.f == "read" and "read" in value and not value.get("corrupt"):
            asked = lasting if value.get("accounts") is None else lasting.intersection(value["accounts"])
            txn.absent = frozenset(asked - txn.reads.keys())
            txn.reads = dict.fromkeys(sorted(txn.absent), NOTHING) | txn.reads
    txns = [txn for txn, _ in made]
    _add_missed_openings(history, txns, writers)
    return TracedVersions(txns, _kept(history, writers, temporary))


def _closings(history: History) -> Longs:
    """Return the invocations of the transfers that may have closed an account."""
    found = np.flatnonzero((history.fields["flags"] & CLOSES > 0) & (history.type == INVOKE_CODE))
    return found[(history.pair[found] < 0) | (history.type[history.pair[found]] != FAIL_CODE)]


def _add_missed_openings(history: History, txns: Sequence[TracedTxn], writers: Mapping[int, TracedTxn]) -> None:
    """For each read that lacks an account whose opening it had to see, record a read of the state before.

    That state is the account's last closing, or nothing. This changes ``reads`` of the transactions in place.
    """
    closings = group_by(_closings(history).tolist(), lambda at: int(history.fields["from"][at]))
    openings: dict[int, dict[TracedTxn | None, TracedTxn]] = defaultdict(dict)
    for txn in txns:
        if txn.outcome == OK and history.fields["flags"][txn.end] & OPENS:
            account = int(history.fields["to"][txn.end])
            openings[account][txn.writes[account]] = txn
    for txn in txns:
        if txn.f != "read" or txn.outcome != OK or history.fields["flags"][txn.end] & PARTIAL:
            continue
        for account in openings.keys() - txn.reads.keys():
            place = bisect_left(closings.get(account, []), txn.end)
            last = writers.get(int(history.fields["id"][closings[account][place - 1]])) if place else NOTHING
            if last and last in openings[account] and txn.must_see(openings[account][last]):
                txn.reads[account] = last


def _new_txn(call: RecordedCall) -> TracedTxn:
    op = call[1]
    value: dict[str, Any] = op.value
    notes = {"start_ts": value.get("ts"), "commit_ts": value.get("commit_ts"), **(op.ext or {})}
    txn = new_txn(call, notes)
    if op.f == READBACK or value.get("via") in ("old-snapshot", "stale"):
        txn.fresh = txn.final = False
    if op.f == "transfer":
        txn.money = {value["from"]: -value["amount"], value["to"]: value["amount"]}
        if value.get("mode") == "pessimistic" and "for_update_ts" not in notes:
            txn.read_ts = None
        stores = [store for store, _ in notes.get("read_sources", ())]
        if txn.stores and len(stores) == len(txn.money):  # it reads them one by one, in ascending order
            txn.store_of = dict(zip(sorted(txn.money), stores, strict=True))
    return txn


def _kept(history: History, writers: Mapping[int, TracedTxn], temporary: set[int]) -> dict[Key, Kept]:
    """Return for each account the writers whose versions survive, by following the records back from the final reads.

    A closed account holds what any of its closings held.
    """
    flags = history.fields["flags"]
    rows = history.rows
    is_final = (flags & FINAL > 0) & (history.type == OK_CODE)
    limits = {"writer": _ID_BITS, "previous": _ID_BITS, "account": 63 - _ID_BITS}
    if not is_final.any() or any(rows[name].max(initial=0) >> bits for name, bits in limits.items()):
        return {}
    sizes = np.diff(history.row_start)
    used = np.repeat(is_final | (history.fields["amount"] >= 0), sizes)
    versions, first = np.unique(rows["account"][used] << _ID_BITS | rows["writer"][used], return_index=True)
    if not len(versions):
        return {}
    before = versions >> _ID_BITS << _ID_BITS | np.maximum(rows["previous"][used][first], 0)
    parents = _places(versions, before).tolist()
    in_final = np.repeat(is_final, sizes)
    last: dict[int, set[int]] = defaultdict(set)
    for account, writer in zip(rows["account"][in_final].tolist(), rows["writer"][in_final].tolist(), strict=True):
        last[account].add(writer)
    closed = temporary - last.keys()
    closings = _closings(history)
    for account in closed:
        last[account] = {0, *history.fields["id"][closings[history.fields["from"][closings] == account]].tolist()}
    wanted = np.array([number for number in writers if not number >> _ID_BITS], np.int64)
    kept: dict[Key, Kept] = {}
    for account, ids in last.items():
        starts = _places(versions, np.array([account << _ID_BITS | version for version in ids if version], np.int64))
        held = versions[_walk(parents, starts.tolist())] & (1 << _ID_BITS) - 1
        earlier = before[_places(versions, account << _ID_BITS | held)] & (1 << _ID_BITS) - 1
        is_complete = (starts >= 0).all() and np.isin(earlier[earlier > 0], held).all()
        found = {NOTHING, *(writers[version] for version in wanted[np.isin(wanted, held)].tolist())}
        kept[account] = Kept(
            found, [NOTHING] if is_complete else [TracedTxn(), TracedTxn()], certain=account not in closed
        )
    return kept


def _places(versions: Longs, wanted: Longs) -> Longs:
    """Return the index of each ``wanted`` value in the sorted array ``versions``; -1 if it is not there."""
    places = np.minimum(np.searchsorted(versions, wanted), len(versions) - 1)
    return np.where(versions[places] == wanted, places, -1)


def _walk(parents: list[int], starts: list[int]) -> list[int]:
    """Return the indices in ``starts`` and all their ancestors by ``parents``, in which -1 means no parent."""
    seen = {-1}
    for start in starts:
        place = start
        while place not in seen:
            seen.add(place)
            place = parents[place]
    return list(seen - {-1})
