"""Payments in two phases: freeze the amount, then confirm or cancel, although coordinators crash in between."""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.api.errors import Aborted
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, accounts_option, read_share
from quorumquake.workloads.parts.client import Reads, Refused, Transaction, TxnClient
from quorumquake.workloads.parts.lost_keys import find_absent, find_lost_keys, get_existing

BALANCE: Final = 1000  # of each account at the beginning
MOST: Final = 50  # the largest amount of a payment
EXPIRES_MS: Final = 2000  # after this time, any process may cancel a frozen payment
PAUSE_S: Final = 4.0  # of a coordinator that is not dead but slow
RECOVERY_CHANCE: Final = (1, 50)  # low, because one recovery cancels all expired payments
CONFIRM_CHANCE: Final = (3, 4)  # most payments move money; the others test the cancellation
SHORTEST_S, LONGEST_S = 0.01, 1.0  # pauses after conflicts
FROZEN, CONFIRMED, CANCELLED = "frozen", "confirmed", "cancelled"


class CoordinatorCrashed(Exception):
    """The process stopped between the two phases of a payment."""

    word = "coordinator-crashed"


class Escrow(TxnWorkload):
    """Pay in two phases, although some coordinators crash or pause in between. Others cancel what they leave behind.

    The state of a payment is in the store. The transaction that confirms or cancels a payment also checks its state,
    because another process may have cancelled the payment of a slow coordinator.
    """

    name = "escrow"
    claim = "strict-serializable"
    driver_needs = ("scan",)
    MISTAKES = frozendict({
        "confirm-blindly": "The coordinator confirms its payment without checking that it is still frozen."
    })
    OPTIONS = (
        accounts_option(8),
        WorkloadOption("interrupted", 6, "coordinators that crash or pause between the phases, in percent"),
        read_share(2),  # each read returns all payments
    )

    def initial(self) -> dict[int, list[int]]:
        """Return ``[balance, frozen amount]`` by account: each begins with money, and none of it is frozen."""
        return {account: [BALANCE, 0] for account in range(self.options["accounts"])}

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Run the operation ``f``, and return its result.

        ``pay`` freezes the amount, confirms or cancels the payment in a second transaction, and returns the payment. It
        may pause or simulate a crash in between. ``recover`` cancels the expired payments, and returns them.
        """
        if f == "pay":
            value["expires_ms"] = await _now_ms(client) + EXPIRES_MS
            await self.transact(client, "freeze", value)
            if value["between"] == "crash":
                raise CoordinatorCrashed
            if value["between"] == "pause":
                await asyncio.sleep(PAUSE_S)
            return await self._end(client, value)
        if f == "recover":
            return await self._recover(client)
        return await self.transact(client, f, value)

    async def _end(self, client: TxnClient, payment: dict[str, Any]) -> dict[str, Any]:
        """Confirm or cancel a payment, and return it in its final state.

        Retry after conflicts, because the amount stays frozen until then.
        """
        pause_s = SHORTEST_S
        while True:
            with contextlib.suppress(Aborted):
                return await self.transact(client, "end", payment)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, LONGEST_S)

    async def freeze(self, txn: Transaction, payment: dict[str, Any]) -> None:
        """Freeze the amount in the account of the payer."""
        free, frozen = await get_existing(txn, payment["from"])
        if free < payment["amount"]:
            raise Refused("insufficient-funds")
        await txn.put(payment["from"], [free - payment["amount"], frozen + payment["amount"]])
        await txn.put(_key(payment), {**payment, "state": FROZEN})

    async def end(self, txn: Transaction, payment: dict[str, Any]) -> dict[str, Any]:
        """Confirm or cancel a frozen payment; return it in its final state."""
        stored = await get_existing(txn, _key(payment))
        if stored["state"] != FROZEN and not (self.mistake == "confirm-blindly" and payment["then"] == CONFIRMED):
            return stored
        free, frozen = await get_existing(txn, payment["from"])
        amount = payment["amount"]
        await txn.put(payment["from"], [free + (amount if payment["then"] == CANCELLED else 0), frozen - amount])
        if payment["then"] == CONFIRMED:
            free, frozen = await get_existing(txn, payment["to"])
            await txn.put(payment["to"], [free + amount, frozen])
        await txn.put(_key(payment), ended := {**payment, "state": payment["then"]})
        return ended

    async def _recover(self, client: TxnClient) -> list[dict[str, Any]]:
        """Cancel the expired frozen payments, and return them in their final states.

        Raise Refused if others remain frozen, so that the last recovery is repeated.
        """
        now_ms = await _now_ms(client)
        found = await self.transact(client, "read", None)
        frozen = [payment for payment in found["payments"] if payment["state"] == FROZEN]
        over = [payment for payment in frozen if payment["expires_ms"] < now_ms]
        ended = [await self._end(client, {**payment, "then": CANCELLED}) for payment in over]
        if len(over) < len(frozen):
            raise Refused("some-frozen")
        return ended

    async def read(self, txn: Reads, _: None) -> dict[str, Any]:
        """Read all accounts and payments in one snapshot."""
        found = await txn.scan()
        accounts = [found.pop(account, None) for account in range(self.options["accounts"])]
        return {"accounts": accounts, "payments": list(found.values())}

    def next_write(self, draw: Stream) -> tuple[str, dict[str, Any] | None]:
        """Draw a payment, or now and then a recovery of the payments that coordinators left behind."""
        if draw.chance(*RECOVERY_CHANCE):
            return "recover", None
        source, target = draw.sample(range(self.options["accounts"]), 2)
        payment = {"id": next(self.unique), "from": source, "to": target, "amount": draw.between(1, MOST)}
        then = CONFIRMED if draw.chance(*CONFIRM_CHANCE) else CANCELLED
        between = draw.choice(("crash", "pause")) if draw.chance(self.options["interrupted"], 100) else ""
        return "pay", {**payment, "then": then, "between": between}

    def final_operations(self) -> list[tuple[str, None]]:
        """Return the last operations: a recovery of all frozen payments, and a read of everything."""
        return [("recover", None), ("read", None)]

    def checkers(self) -> list[Checker]:
        """Return the checker of the payments' outcomes, followed by the base class's checkers."""
        return [Invariant("escrow", find_wrong_outcomes), *super().checkers()]


async def _now_ms(client: TxnClient) -> int:
    """The time of PD, which all processes share."""
    return await client.store.current_timestamp() >> LOGICAL_BITS


def _key(payment: Mapping[str, Any]) -> str:
    """Return the key of a payment, in the region of its payer."""
    return f"{payment['from']} payment {payment['id']}"


def find_wrong_outcomes(history: History) -> Iterator[Finding]:
    """Find payments with two outcomes, lost and failed ones, money that is frozen for ever, and wrong totals."""
    yield from find_lost_keys(history)
    failed = {op.value["id"]: op.index for op in history.ops(FAIL_CODE) if op.f == "pay"}
    outcomes: dict[int, tuple[int, str]] = {}  # the index of the completion that first reported it, and the state
    for op in history.ops(OK_CODE):
        if not op.is_regular:
            continue
        ended = [op.value] if op.f == "pay" else op.value if op.f == "recover" else op.value["payments"]
        for payment in ended:
            if payment["state"] == FROZEN:
                if op.is_final:
                    text = f"payment {payment['id']} is still frozen after all faults and recoveries"
                    yield "frozen-for-ever", [op.index], text
                continue
            first, state = outcomes.setdefault(payment["id"], (op.index, payment["state"]))
            if state != payment["state"]:
                text = f"payment {payment['id']} was {state}, and later {payment['state']}"
                yield "two-outcomes", [first, op.index], text
        if op.f == "read":
            yield from find_absent(op, op.value["accounts"]) or _wrong_sums(op.index, **op.value)
            yield from _wrong_payments(op, int(history.pair[op.index]), outcomes, failed)


def _wrong_payments(
    read: Op, began: int, outcomes: Mapping[int, tuple[int, str]], failed: Mapping[int, int]
) -> Iterator[Finding]:
    """Find payments that had ended before a read but are missing in it, and failed ones that it has.

    ``began`` is the index of the read's invocation. By payment id, ``outcomes`` has the index and the state of its end,
    and ``failed`` the index of its failure.
    """
    found = {payment["id"] for payment in read.value["payments"]}
    for number, (index, state) in outcomes.items():
        if index < began and number not in found:
            text = f"payment {number} was {state}, but a later read does not have it"
            yield "lost-payment", [index, read.index], text
    for number in sorted(found & failed.keys()):
        yield "refused-but-executed", [failed[number], read.index], f"payment {number} failed, but a read has it"


def _wrong_sums(read: int, accounts: list[list[int]], payments: list[dict[str, Any]]) -> Iterator[Finding]:
    total = sum(free + frozen for free, frozen in accounts)
    if total != BALANCE * len(accounts):
        yield "wrong-total", [read], f"the accounts have {total} together, not {BALANCE * len(accounts)}"
    for account, (_, frozen) in enumerate(accounts):
        open_ = sum(
            payment["amount"] for payment in payments if payment["from"] == account and payment["state"] == FROZEN
        )
        if frozen != open_:
            text = f"account {account} has {frozen} frozen, its open payments need {open_}"
            yield "wrong-frozen", [read], text, naming(account)
