"""Backups by a snapshot read, restored below another prefix while transfers and faults go on."""

import hashlib
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import msgspec

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api import TIMESTAMPS, Store, Txn
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.background import Transfers
from quorumquake.workloads.parts.base import accounts_option, read_share
from quorumquake.workloads.parts.client import Keyspace, Reads, TxnClient
from quorumquake.workloads.parts.lost_keys import find_lost_keys

PAGE: Final = 16  # keys that a backup reads, or a restore writes, at once
BACKUP_CHANCE: Final = (1, 25)  # low, because a backup takes as long as many transfers

Pairs = list[tuple[bytes, bytes]]


class Backup(Transfers):
    """Transfer money, back all accounts up at one timestamp, and restore them below another prefix.

    A backup reads page after page, so it takes a while. All pages are read at the same timestamp.
    """

    name = "backup"
    claim = "strict-serializable"
    driver_needs = ("scan",)
    needs = (TIMESTAMPS,)
    MISTAKES = frozendict({"page-by-page": "The application reads each page of a backup at a timestamp of its own."})
    OPTIONS = (accounts_option(64), read_share(10))

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Back up and restore the accounts for ``backup``, and return summaries of both copies.

        Run any other operation as one transaction, and return its result.
        """
        return await (self._back_up(client, value) if f == "backup" else self.transact(client, f, value))

    async def _back_up(self, client: TxnClient, number: int) -> dict[str, Any]:
        """Back up all accounts, restore them below another prefix, and describe both copies.

        ``number`` selects the prefix. The result has the backup's ``ts``, and the summaries ``saved`` and ``restored``.
        """
        copy = Keyspace(self.name, f"{self._run_id}.{number}")
        ts = await client.store.current_timestamp()
        saved = await self._scan(client.store, self._keyspace, ts)
        for start in range(0, len(saved), PAGE):
            page = [(copy.start + name, data) for name, data in saved[start : start + PAGE]]
            await client.transact(lambda txn, page=page: _put(txn, page))
        restored = await self._scan(client.store, copy, await client.store.current_timestamp())
        return {"ts": ts, "saved": _describe(saved), "restored": _describe(restored)}

    async def _scan(self, store: Store, keys: Keyspace, ts: int) -> Pairs:
        """Read all keys below a prefix, page by page; return them without the prefix."""
        pairs: Pairs = []
        start = keys.start
        while True:
            page = await (await store.snapshot(ts)).scan(start, keys.end, PAGE)
            pairs += [(name[len(keys.start) :], data) for name, data in page]
            if len(page) < PAGE:
                return pairs
            start = page[-1][0] + b"\0"
            if self.mistake == "page-by-page":
                ts = await store.current_timestamp()

    async def read(self, txn: Reads, _: None) -> int:
        """Add up all accounts in one snapshot."""
        return sum((await txn.scan()).values())

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a transfer, or now and then a backup."""
        if draw.chance(*BACKUP_CHANCE):
            return "backup", next(self.unique)
        return super().next_write(draw)

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return a last backup and a last read, for the time after all faults."""
        return [("backup", 0), ("read", None)]

    def checkers(self) -> list[Checker]:
        """Return the checker of the backups and their copies, followed by the base class's checkers."""
        return [Invariant("backups", partial(find_wrong_backups, self.total)), *super().checkers()]


async def _put(txn: Txn, page: Pairs) -> None:
    for key, data in page:
        await txn.put(key, data)


def _describe(pairs: Pairs) -> dict[str, Any]:
    """Return the number of accounts, their total, and a hash of all keys and values."""
    total = sum(msgspec.json.decode(data)[0] for _, data in pairs)
    text = msgspec.msgpack.encode(pairs)
    return {"accounts": len(pairs), "total": total, "sha256": hashlib.sha256(text).hexdigest()}


def find_wrong_backups(total: int, history: History) -> Iterator[Finding]:
    """Find backups that do not show one moment, and copies that differ from their backup."""
    yield from find_lost_keys(history)
    mixed = _mixed_copies(history)
    for op in history.ops(OK_CODE):
        if op.f == "read" and op.value != total:
            yield "wrong-total", [op.index], f"the accounts had {op.value} together, not {total}"
        if op.f == "backup":
            saved, restored = op.value["saved"], op.value["restored"]
            if saved["total"] != total:
                text = f"the backup at timestamp {op.value['ts']} has {saved['total']} in all accounts, not {total}"
                yield "wrong-backup", [op.index], text, naming(at=[op.value["ts"]])
            if saved["accounts"] != restored["accounts"] or (saved != restored and op.index not in mixed):
                text = f"the backup at timestamp {op.value['ts']} was restored as {restored}, but it was {saved}"
                yield "wrong-restore", [op.index], text, naming(at=[op.value["ts"]])


def _mixed_copies(history: History) -> set[int]:
    """Return the completions of backups whose copy may have pages of another backup with other data.

    All attempts at the final backup restore below one prefix. They can save different data, because a transfer of
    unknown outcome may commit between them.
    """
    may_change = bool((calls_of(history, "transfer").outcome == INFO_CODE).any())
    calls = calls_of(history, "backup")
    attempts: dict[int, list[tuple[int, int, Any]]] = {}  # by prefix: the invocation, the completion, what was saved
    for invoked, completed, outcome in zip(*calls.where(calls.outcome != FAIL_CODE), strict=True):
        saved = history.op(int(completed)).value["saved"] if outcome == OK_CODE else None
        attempts.setdefault(history.op(int(invoked)).value, []).append((int(invoked), int(completed), saved))
    return {
        completed
        for rivals in (attempts.values() if may_change else ())
        for _, completed, saved in rivals
        if any(began < completed and other != saved for began, _, other in rivals)
    }
