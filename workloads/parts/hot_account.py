"""The bank's option ``lock_runs``: one account gets long runs of records that are only locks or rollbacks.

TiKV steps over a few such records to reach the value. From 8 on it seeks instead, or follows a pointer to the last
change, and a reverse scan changes its method at 16. The bank's usual reads and checkers show whether that works.
"""

import contextlib
from typing import Any, Final

from quorumquake.cluster.api import CommitMode, Locks, Store
from quorumquake.cluster.api.errors import KeyExists, StoreError, WriteConflict
from quorumquake.harness.core.op import FAIL, INVOKE, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.client import Refused, roll_back

HOT: Final = "hot"  # in a transfer's value: the ``account``, the ``records`` to leave on it, and how many are ``done``
FEWEST_ACCOUNTS: Final = 3  # the hot one, and two for the other transfers
HOT_NEEDS: Final = ("lock", "insert")  # of a driver
LONG_RUN: Final = 40  # a value of ``lock_runs`` whose runs all exceed 8 records, and mostly 16
# The records that one transfer leaves. TiKV may collapse rollbacks that follow each other, so each follows a lock.
PATTERNS: Final = (("lock", "lock", "lock"), ("lock", "rollback", "lock"), ("lock", "lock", "rollback"))
NEVER_STORED: Final = b"inserted over an existing account"  # a read of it is a corrupt record


class HotAccount:
    """Plans the runs of records on an account. One transfer at a time extends the run, or ends it by a payment.

    Args:
        account: the number of the account. No other transfer may use it.
        longest: a run has between a quarter of this many records and all of them.
    """

    def __init__(self, account: int, longest: int) -> None:
        self._account = account
        self._longest = longest
        self._missing: int | None = None  # records that the run still needs; None: its length is not drawn yet
        self._is_busy = False

    def involve(self, transfer: dict[str, Any], draw: Stream) -> dict[str, Any]:
        """Return the value of a transfer that also leaves lock records on the hot account, or pays from or to it.

        The payment comes once the account has enough records. While another transfer uses the account, the value stays
        as it is.
        """
        if self._is_busy:
            return transfer
        if self._missing is None:
            self._missing = draw.between(-(-self._longest // 4), self._longest)
        if self._missing <= 0:
            return {**transfer, draw.choice(("from", "to")): self._account}
        return {**transfer, HOT: {"account": self._account, "records": list(draw.choice(PATTERNS)[: self._missing])}}

    def observe(self, op: Op) -> None:
        """Update the state of the run from the invocation or completion of a transfer."""
        pays = self._account in (op.value["from"], op.value["to"])
        if not pays and HOT not in op.value:
            return
        self._is_busy = op.type == INVOKE
        if op.type == INVOKE or self._missing is None:
            return
        if not pays:
            self._missing -= op.value[HOT].get("done", 0)
        elif op.type != FAIL:
            self._missing = None


async def leave_records(store: Store, key: bytes, plan: dict[str, Any], locks: Locks, commit: CommitMode) -> None:
    """Leave ``plan["records"]`` on an existing key, each by its own transaction, and count them in ``plan["done"]``.

    Raises:
        StoreError: always a definite one, because these transactions move no money.
    """
    plan["done"] = 0
    try:
        for record in plan["records"]:
            await (_leave_lock(store, key, locks, commit) if record == "lock" else _leave_rollback(store, key))
            plan["done"] += 1
    except WriteConflict:
        return  # the cluster works, so the transfer goes on
    except StoreError as error:
        if error.definite:
            raise
        raise Refused("unavailable") from None


async def _leave_lock(store: Store, key: bytes, locks: Locks, commit: CommitMode) -> None:
    """Commit a transaction that only locks a key, as ``SELECT FOR UPDATE`` does."""
    txn = await store.begin(locks, "two-phase" if commit == "pipelined" else commit)
    try:
        await txn.lock_keys([key])
    except BaseException:
        await roll_back(txn)
        raise
    await txn.commit()


async def _leave_rollback(store: Store, key: bytes) -> None:
    """Try to insert an existing key. The prewrite fails, and the client then writes a rollback record."""
    txn = await store.begin("optimistic")
    try:
        with contextlib.suppress(KeyExists):
            await txn.insert(key, NEVER_STORED)
            await txn.commit()
    finally:
        await roll_back(txn)
