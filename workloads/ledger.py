"""Double entry: every change of a balance has a record in the audit log, and every record has its change."""

from collections.abc import Iterator
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, accounts_option, read_share
from quorumquake.workloads.parts.client import Reads, Transaction
from quorumquake.workloads.parts.lost_keys import find_absent, find_lost_keys, get_existing

MOST: Final = 50  # the largest amount of an order


class Ledger(TxnWorkload):
    """Post orders to accounts and to their audit log, and compare both.

    An account has its balance and the number of its records. The key of a record is the account and its number, so the
    log of an account has an order without gaps.
    """

    name = "ledger"
    claim = "strict-serializable"
    driver_needs = ("scan",)
    MISTAKES = frozendict({
        "log-after-commit": "The application writes the log in a second transaction, after the balances."
    })
    OPTIONS = (
        accounts_option(8),
        read_share(2),  # each read returns the whole log
    )

    def initial(self) -> dict[int, list[int]]:
        """Return ``[balance, number of log records]`` by account, all 0. Balances may become negative."""
        return {account: [0, 0] for account in range(self.options["accounts"])}

    async def perform(self, client: Any, f: str, value: Any) -> Any:
        """Run the operation ``f`` in a transaction, and return its result.

        With the planted bug ``log-after-commit``, a transfer writes its log records in a second transaction.
        """
        result = await self.transact(client, f, value)
        if f == "post" and self.mistake == "log-after-commit":
            await self.transact(client, "log", result)
        return result

    async def post(self, txn: Transaction, order: dict[str, Any]) -> dict[str, Any]:
        """Move an amount between two accounts and log both changes; return ``order`` with these log ``records``.

        With the mistake ``log-after-commit``, the caller writes the records later.
        """
        order["records"] = []
        for account, amount in ((order["from"], -order["amount"]), (order["to"], order["amount"])):
            balance, records = await get_existing(txn, account)
            await txn.put(account, [balance + amount, records + 1])
            order["records"].append([account, records + 1, order["id"], amount, balance + amount])
        if self.mistake != "log-after-commit":
            await self.log(txn, order)
        return order

    async def log(self, txn: Transaction, order: dict[str, Any]) -> None:
        """Write a transfer's log records, ``order["records"]``, each under its account and sequence number."""
        for account, number, *record in order["records"]:
            await txn.put(f"{account} {number}", record)

    async def read(self, txn: Reads, _: None) -> dict[str, Any]:
        """Read all balances and the whole log in one snapshot."""
        found = await txn.scan()
        accounts = [found.pop(account, None) for account in range(self.options["accounts"])]
        log = [[*map(int, str(key).split()), *record] for key, record in found.items()]
        return {"accounts": accounts, "log": sorted(log)}

    def next_write(self, draw: Stream) -> tuple[str, dict[str, int]]:
        """Draw an order that moves an amount between two accounts."""
        source, target = draw.sample(range(self.options["accounts"]), 2)
        return "post", {"id": next(self.unique), "from": source, "to": target, "amount": draw.between(1, MOST)}

    def checkers(self) -> list[Checker]:
        """Return the checker that compares the log with the balances, followed by the base class's checkers."""
        return [Invariant("audit-log", find_differences), *super().checkers()]


def find_differences(history: History) -> Iterator[Finding]:
    """Find reads whose transfer log contradicts the balances, has a failed transfer, or lacks an acknowledged one."""
    yield from find_lost_keys(history)
    acknowledged: dict[int, int] = {}  # the index of the completion, by order
    failed: set[int] = set()
    for op in history.ops():
        if op.f == "post" and op.type == OK:
            acknowledged[op.value["id"]] = op.index
        elif op.f == "post" and op.type == FAIL:
            failed.add(op.value["id"])
    for op in history.ops(OK_CODE):
        if op.f == "read":
            orders = {record[2] for record in op.value["log"]}
            for order in sorted(orders & failed):
                yield "log-of-failed-order", [op.index], f"order {order} failed, but the log has a record of it"
            began = int(history.pair[op.index])
            for order, index in acknowledged.items():
                if index < began and order not in orders:
                    text = f"order {order} was acknowledged, but a later read has no record of it"
                    yield "missing-record", [index, op.index], text
            accounts = op.value["accounts"]
            yield from find_absent(op, accounts) or _differences(op.index, accounts, op.value["log"])


def _differences(read: int, accounts: list[list[int]], log: list[list[int]]) -> Iterator[Finding]:
    """Yield findings where the log is inconsistent, or differs from the balances of the same snapshot.

    ``read`` is the index of the operation that returned both.
    """
    # For each account, the number and the balance of its last record.
    last: dict[int, tuple[int, int]] = dict.fromkeys(range(len(accounts)), (0, 0))
    sides: dict[int, list[int]] = {}  # the amounts of each order
    for account, number, order, amount, balance in log:
        before, balance_before = last[account]
        if (number, balance) != (before + 1, balance_before + amount):
            text = f"in the log of account {account}, record {number} does not continue record {before}"
            yield "log-out-of-order", [read], text, naming(account)
        last[account] = number, balance
        sides.setdefault(order, []).append(amount)
    for account, (balance, records) in enumerate(accounts):
        if (records, balance) != last[account]:
            text = f"account {account} has {balance} after {records} changes, but its log ends with {last[account][1]} "
            yield "log-differs", [read], f"{text}after {last[account][0]}", naming(account)
    for order, amounts in sides.items():
        if len(amounts) != 2 or sum(amounts):
            text = f"the log has the amounts {amounts} of order {order}, not two that cancel each other out"
            yield "single-entry", [read], text
