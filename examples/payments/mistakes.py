"""The payment system with mistakes that real ones have had. Each application has one of them."""

import json
import uuid
from typing import Any

import jwt

from examples.payments.app import create_app
from examples.payments.gateway import Gateway
from examples.payments.ledger import CONFIRMED, FROZEN, PREFIX, REFUSED, Ledger, write
from examples.payments.payments import Payments
from quorumquake import Txn


class WithoutLock(Ledger):
    """Reads without locking, so two payments at a time overwrite each other's balance."""

    async def read(self, txn: Txn, key: str) -> Any:
        """Return the value at the start of the transaction."""
        data = await txn.get(PREFIX + key.encode())
        return None if data is None else json.loads(data)


class WithoutRecord(Payments):
    """Ignores the idempotency key, so a client that asks again after a time-out pays twice."""

    async def pay(self, payment: dict[str, Any]) -> dict[str, Any]:
        """Pay as if the request was a new one."""
        return await super().pay({**payment, "id": str(uuid.uuid4())})


class ConfirmsFirst(Ledger):
    """Pays the receiver first and charges the payer afterwards, so a crash in between creates money."""

    async def freeze(self, payment: dict[str, Any]) -> dict[str, Any]:
        """Pay the receiver, if the payer has enough money now."""

        async def work(txn: Txn) -> dict[str, Any]:
            payer, receiver = await self.lock_accounts(txn, payment)
            if known := await self.read(txn, f"payment/{payment['id']}"):
                return known
            if payer["available"] < payment["amount"]:
                return await self.enter(txn, payment, REFUSED)
            receiver["available"] += payment["amount"]
            await write(txn, f"account/{payment['to']}", receiver)
            return await self.enter(txn, payment, FROZEN)

        return await self.transact(work)

    async def finish(self, payment: dict[str, Any], state: str) -> dict[str, Any]:
        """Charge the payer."""

        async def work(txn: Txn) -> dict[str, Any]:
            payer, _ = await self.lock_accounts(txn, payment)
            known = await self.read(txn, f"payment/{payment['id']}")
            if known["state"] != FROZEN or state != CONFIRMED:
                return known
            payer["available"] -= payment["amount"]
            await write(txn, f"account/{payment['from']}", payer)
            return await self.enter(txn, payment, state)

        return await self.transact(work)


class TrustsTokens(Gateway):
    """Reads tokens without checking their signature, so everybody can write one."""

    def read_token(self, token: str) -> dict[str, str]:
        """Return what the token claims."""
        return jwt.decode(token, options={"verify_signature": False})


class ForgetsRequests(Gateway):
    """Counts in a window for each limit, so after a change of the limit too many requests pass."""

    def window_name(self) -> str:
        """Return a name that depends on the limit."""
        return f"{self.requests} requests"


without_lock = create_app(ledger_type=WithoutLock)
without_record = create_app(payments_type=WithoutRecord)
confirms_first = create_app(ledger_type=ConfirmsFirst)
trusts_tokens = create_app(gateway_type=TrustsTokens)
forgets_requests = create_app(gateway_type=ForgetsRequests)
