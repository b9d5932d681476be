"""Withdrawals that must never overdraw an account: one transaction checks the balance and deducts the amount."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.op import INFO, OK
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, accounts_option, read_share
from quorumquake.workloads.parts.client import Reads, Refused, Transaction
from quorumquake.workloads.parts.lost_keys import find_absent, find_lost_keys, get_existing

BALANCE: Final = 100  # of each account at the beginning
MOST: Final = 60  # the largest amount of a withdrawal or deposit
WITHDRAW_CHANCE: Final = (2, 3)  # above a half, so that the accounts are nearly always empty


class Withdraw(TxnWorkload):
    """Withdraw money from a few accounts, never more than they have."""

    name = "withdraw"
    claim = "strict-serializable"
    MISTAKES = frozendict({
        "check-then-deduct": "The application checks the balance in one transaction and deducts in the next."
    })
    OPTIONS = (accounts_option(3, minimum=1), read_share(10))

    def initial(self) -> dict[int, int]:
        """Return the initial balances, which are equal for all accounts."""
        return dict.fromkeys(range(self.options["accounts"]), BALANCE)

    async def perform(self, client: Any, f: str, value: Any) -> Any:
        """Run the operation ``f`` in a transaction, and return its result.

        With the planted bug ``check-then-deduct``, a withdrawal first checks the balance in a separate transaction.
        """
        if f == "withdraw" and self.mistake == "check-then-deduct":
            await self.transact(client, "check", value)
        return await self.transact(client, f, value)

    async def check(self, txn: Transaction, order: list[int]) -> None:
        """Raise Refused if the account's balance is below the amount. ``order`` is ``[account, amount]``."""
        account, amount = order
        if await get_existing(txn, account) < amount:
            raise Refused("insufficient-funds")

    async def withdraw(self, txn: Transaction, order: list[int]) -> list[int]:
        """Withdraw ``order``, which is ``[account, amount]``; return ``[account, amount, new balance]``.

        Raise Refused if the balance is too low, except with the mistake ``check-then-deduct``.
        """
        account, amount = order
        balance = await get_existing(txn, account)
        if balance < amount and self.mistake != "check-then-deduct":
            raise Refused("insufficient-funds")
        await txn.put(account, balance - amount)
        return [account, amount, balance - amount]

    async def deposit(self, txn: Transaction, order: list[int]) -> None:
        """Add an amount to an account. ``order`` is ``[account, amount]``."""
        account, amount = order
        await txn.put(account, await get_existing(txn, account) + amount)

    async def read(self, txn: Reads, _: None) -> list[int]:
        """Read all balances in one snapshot."""
        return [await txn.get(account) for account in range(self.options["accounts"])]

    def next_write(self, draw: Stream) -> tuple[str, list[int]]:
        """Draw a withdrawal, or less often a deposit, so that the accounts are nearly always empty."""
        f = "withdraw" if draw.chance(*WITHDRAW_CHANCE) else "deposit"
        return f, [draw.below(self.options["accounts"]), draw.between(1, MOST)]

    def checkers(self) -> list[Checker]:
        """Return the checker of the balances, followed by the base class's checkers."""
        return [Invariant("balances", find_wrong_balances), *super().checkers()]


def find_wrong_balances(history: History) -> Iterator[Finding]:
    """Find lost accounts, negative balances, and final balances that the deposits and withdrawals do not explain."""
    yield from find_lost_keys(history)
    least, most = Counter[int](), Counter[int]()  # how the operations have changed each account, within these limits
    for op in history.ops():
        if op.type == OK and op.f == "withdraw" and op.value[2] < 0:
            text = f"a withdrawal left {op.value[2]} in account {op.value[0]}"
            yield "overdrawn", [op.index], text, naming(op.value[0])
        if op.type in (OK, INFO) and op.f in ("deposit", "withdraw"):
            account, amount = op.value[:2]
            change = amount if op.f == "deposit" else -amount
            least[account] += change if op.type == OK else min(change, 0)
            most[account] += change if op.type == OK else max(change, 0)
    for op in history.ops(OK_CODE):
        if op.f != "read":
            continue
        if absent := find_absent(op, op.value):
            yield from absent
        elif op.is_final:
            for account, balance in enumerate(op.value):
                low, high = BALANCE + least[account], BALANCE + most[account]
                if not low <= balance <= high:
                    text = f"account {account} has {balance} at the end, but its deposits and withdrawals leave "
                    text += f"{low} to {high}" if low < high else str(low)
                    yield "wrong-balance", [op.index], text, naming(account)
