"""The accounts and payments in TiKV. Each method is one transaction."""

import json
import time
from collections.abc import Awaitable, Callable
from typing import Any

from quorumquake import Store, Txn

PREFIX = b"payments/"
END = b"payments0"  # "0" follows "/"
FROZEN, CONFIRMED, CANCELLED, REFUSED = "frozen", "confirmed", "cancelled", "refused"


class Ledger:
    """Accounts with an available and a frozen amount, payments with a state, and a log of every change."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def open_account(self, account: str, balance: int) -> None:
        """Open an account, unless it exists."""

        async def work(txn: Txn) -> None:
            if await self.read(txn, f"account/{account}") is None:
                await write(txn, f"account/{account}", {"available": balance, "frozen": 0})

        await self.transact(work)

    async def balances(self) -> list[dict[str, Any]]:
        """Return all accounts as they were at one moment."""
        return [{"name": name, **account} for name, account in (await self._scan("account/")).items()]

    async def unfinished(self) -> list[dict[str, Any]]:
        """Return the payments that are frozen."""
        return [payment for payment in (await self._scan("payment/")).values() if payment["state"] == FROZEN]

    async def freeze(self, payment: dict[str, Any]) -> dict[str, Any]:
        """Freeze the amount in the account of the payer, or refuse the payment; return it as it is now.

        A refusal is recorded, too. Otherwise an earlier request with the same id, whose client has given up, could
        still pay after this one was refused.
        """

        async def work(txn: Txn) -> dict[str, Any]:
            payer, receiver = await self.lock_accounts(txn, payment)
            if known := await self.read(txn, f"payment/{payment['id']}"):
                return known
            if payer is None or receiver is None or payer["available"] < payment["amount"]:
                return await self.enter(txn, payment, REFUSED)
            payer["available"] -= payment["amount"]
            payer["frozen"] += payment["amount"]
            await write(txn, f"account/{payment['from']}", payer)
            return await self.enter(txn, payment, FROZEN)

        return await self.transact(work)

    async def finish(self, payment: dict[str, Any], state: str) -> dict[str, Any]:
        """Confirm or cancel a payment, unless that has happened already; return it as it is now."""

        async def work(txn: Txn) -> dict[str, Any]:
            payer, receiver = await self.lock_accounts(txn, payment)
            known = await self.read(txn, f"payment/{payment['id']}")
            if known["state"] != FROZEN:
                return known
            payer["frozen"] -= payment["amount"]
            (receiver if state == CONFIRMED else payer)["available"] += payment["amount"]
            await write(txn, f"account/{payment['from']}", payer)
            await write(txn, f"account/{payment['to']}", receiver)
            return await self.enter(txn, payment, state)

        return await self.transact(work)

    async def enter(self, txn: Txn, payment: dict[str, Any], state: str) -> dict[str, Any]:
        """Write a payment in its new state, and a line of the audit log in the same transaction."""
        payment = {**payment, "state": state}
        await write(txn, f"payment/{payment['id']}", payment)
        await write(txn, f"audit/{payment['id']}/{state}", {**payment, "at": time.time()})
        return payment

    async def lock_accounts(self, txn: Txn, payment: dict[str, Any]) -> list[Any]:
        """Return the accounts of payer and receiver. All payments lock in the same order, so none can deadlock."""
        names = sorted({payment["from"], payment["to"]})
        found = {name: await self.read(txn, f"account/{name}") for name in names}
        return [found[payment["from"]], found[payment["to"]]]

    async def read(self, txn: Txn, key: str) -> Any:
        """Lock a key and return its newest value."""
        data = await txn.get_for_update(PREFIX + key.encode())
        return None if data is None else json.loads(data)

    async def _scan(self, prefix: str) -> dict[str, Any]:
        start = PREFIX + prefix.encode()
        snapshot = await self._store.snapshot(await self._store.current_timestamp())
        found: dict[str, Any] = {}
        while pairs := await snapshot.scan(start, PREFIX + prefix[:-1].encode() + b"0", 1000):
            found |= {key.decode().rpartition("/")[2]: json.loads(data) for key, data in pairs}
            start = pairs[-1][0] + b"\0"
        return found

    async def transact[T](self, work: Callable[[Txn], Awaitable[T]]) -> T:
        """Carry out a transaction and commit it."""
        txn = await self._store.begin("pessimistic")
        try:
            result = await work(txn)
        except Exception:  # otherwise its locks would stay for as long as this process lives
            await txn.rollback()
            raise
        await txn.commit()
        return result


async def write(txn: Txn, key: str, value: Any) -> None:
    """Write a key."""
    await txn.put(PREFIX + key.encode(), json.dumps(value).encode())
