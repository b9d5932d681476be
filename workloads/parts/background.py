"""The bases of workloads that need some load on the cluster, but test something else."""

from bisect import bisect_right
from collections import defaultdict
from itertools import accumulate
from typing import Any, Final

from quorumquake.harness.core.op import FAIL, INVOKE, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.client import Reads, Transaction
from quorumquake.workloads.parts.lost_keys import get_existing

BALANCE: Final = 100  # of each account at the beginning
MOST: Final = 20  # the largest amount of a transfer


class SingleKeys(TxnWorkload):
    """Reads and writes of single keys. The workload needs the option ``KEYS``."""

    async def write(self, txn: Transaction, order: list[int]) -> None:
        """Read a key and overwrite it. ``order`` is ``[key, value]``."""
        key, value = order
        await txn.get(key)
        await txn.put(key, value)

    async def read(self, txn: Reads, key: int) -> Any:
        """Read a key."""
        return await txn.get(key)

    def next_read(self, draw: Stream) -> tuple[str, Any]:
        """Draw a read of a random key."""
        return "read", draw.below(self.options["keys"])

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a write of a unique value to a random key."""
        return "write", [draw.below(self.options["keys"]), next(self.unique)]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the key of a write."""
        return [op.value[0]] if op.f == "write" else super().keys_to_write(op)


class Transfers(TxnWorkload):
    """Transfers between accounts. The workload needs the option ``accounts``."""

    @property
    def total(self) -> int:
        """The money in all accounts together, which never changes."""
        return BALANCE * self.options["accounts"]

    def initial(self) -> dict[int, int]:
        """Return the initial balances, which are equal for all accounts."""
        return dict.fromkeys(range(self.options["accounts"]), BALANCE)

    async def transfer(self, txn: Transaction, order: list[int]) -> None:
        """Move an amount between two accounts. ``order`` is ``[source, target, amount]``."""
        source, target, amount = order
        await txn.put(source, await get_existing(txn, source) - amount)
        await txn.put(target, await get_existing(txn, target) + amount)

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a transfer of a random amount between two accounts."""
        return "transfer", [*draw.sample(range(self.options["accounts"]), 2), draw.between(1, MOST)]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the accounts of a transfer."""
        return op.value[:2] if op.f == "transfer" else super().keys_to_write(op)


class PossibleBalances:
    """What the transfers of a history leave in each account, at any timestamp."""

    def __init__(self, history: History) -> None:
        dated: dict[int, list[tuple[int, int]]] = defaultdict(list)  # by account: the commit_ts and the change
        self._open: dict[int, list[tuple[int, int]]] = defaultdict(list)  # the index of the invocation and the change
        for op in history.ops():
            is_running = op.type == INVOKE and history.pair[op.index] < 0
            if op.f != "transfer" or op.type == FAIL or (op.type == INVOKE and not is_running):
                continue
            source, target, amount = op.value
            commit_ts = (op.ext or {}).get("commit_ts") if op.type == OK else None
            began = op.index if is_running else int(history.pair[op.index])
            for account, change in ((source, -amount), (target, amount)):
                (dated if commit_ts else self._open)[account].append((commit_ts or began, change))
        self._times = {account: sorted(ts for ts, _ in changes) for account, changes in dated.items()}
        self._balances = {
            account: list(accumulate((change for _, change in sorted(changes)), initial=BALANCE))
            for account, changes in dated.items()
        }

    def limits(self, account: int, ts: int, read: Op) -> tuple[int, int]:
        """Return the lowest and the highest balance that an account may have at ``ts``.

        Each transfer of unknown outcome that began before the completion ``read`` may or may not have happened.
        """
        known = self._balances.get(account, [BALANCE])[bisect_right(self._times.get(account, ()), ts)]
        changes = [change for began, change in self._open[account] if began < read.index]
        return known + sum(min(change, 0) for change in changes), known + sum(max(change, 0) for change in changes)
