"""The payments: freeze the amount, then confirm the payment. What a crash has interrupted is cancelled later."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from circuitbreaker import CircuitBreaker
from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_random_exponential

from examples.payments.ledger import CANCELLED, CONFIRMED, Ledger
from quorumquake import StoreError, Unavailable

DEADLINE_S = 3.0  # for a step with all its retries
RECOVERY_S = 5.0  # how often payments are looked for that a crashed process has left behind


class Refused(Exception):
    """The payment did not happen and never will."""


class Payments:
    """Carries out payments, each once, however often its id is sent."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._breaker = CircuitBreaker(failure_threshold=5, recovery_timeout=1, expected_exception=Unavailable)

    async def pay(self, payment: dict[str, Any]) -> dict[str, Any]:
        """Freeze the amount and confirm the payment; return it in its final state.

        Raises:
            Refused: an account does not exist or has too little money, or the payment was cancelled.
            StoreError: the outcome is unknown; the same id can be sent again.
            CircuitBreakerError: the database does not answer at present.
        """
        known = await self.step(self._ledger.freeze, payment)
        if any(known[field] != payment[field] for field in ("from", "to", "amount")):
            raise Refused("another payment has this id")
        done = await self.step(self._ledger.finish, known, CONFIRMED)
        if done["state"] != CONFIRMED:
            raise Refused(f"the payment was {done['state']}")
        return done

    async def step[T](self, transaction: Callable[..., Awaitable[T]], *args: Any) -> T:
        """Carry out a transaction, again if it failed. That is safe: each looks first at what has happened already."""
        retrying = AsyncRetrying(
            retry=retry_if_exception_type(StoreError),
            stop=stop_after_delay(DEADLINE_S),
            wait=wait_random_exponential(0.01, max=0.5),
            reraise=True,
        )
        async for attempt in retrying:
            with attempt:
                return await self._breaker.call_async(transaction, *args)
        raise AssertionError("unreachable")

    async def recover(self) -> None:
        """Cancel the payments that have been frozen for too long, again and again."""
        while True:
            before = {payment["id"] for payment in await self._frozen()}
            await asyncio.sleep(RECOVERY_S)
            for payment in await self._frozen():
                if payment["id"] in before:
                    with suppress(StoreError):  # the next round tries again
                        await self._ledger.finish(payment, CANCELLED)

    async def _frozen(self) -> list[dict[str, Any]]:
        try:
            return await self._ledger.unfinished()
        except StoreError:
            return []
