"""Payment orders that are sent several times, by several processes, and must be executed once."""

from collections import Counter, deque
from collections.abc import Iterator, Mapping
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, accounts_option, read_share
from quorumquake.workloads.parts.client import Reads, Refused, Transaction, TxnClient
from quorumquake.workloads.parts.lost_keys import find_absent, find_lost_keys, get_existing

RECENT: Final = 16  # orders that may be sent again
LOCKED_MS: Final = 200  # how long the lock of an order lasts
RESEND_CHANCE: Final = (2, 3)  # high, because only a repeated order can be paid twice


class Idempotent(TxnWorkload):
    """Pay orders that several processes send again and again: each is executed once, with the same answer for all.

    The transaction that pays also writes the answer below the number of the order. A lock with a time limit saves the
    others the work, but nothing may depend on it: it can expire while its owner is still paying.
    """

    name = "idempotent"
    claim = "strict-serializable"
    driver_needs = ("scan",)
    MISTAKES = frozendict({
        "check-then-pay": "The application looks for an earlier payment in one transaction and pays in the next.",
        "trust-the-lock": "The application looks and pays in two transactions, under a lock that can expire meanwhile.",
    })
    OPTIONS = (
        accounts_option(8, minimum=1),
        WorkloadOption("lock", "none", "whether a sender locks the order first", ("none", "ttl")),
        read_share(2),  # each read returns all orders
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._recent: deque[list[int]] = deque(maxlen=RECENT)
        self._uncertain: deque[list[int]] = deque()  # orders without an answer

    def initial(self) -> dict[int, list[int]]:
        """Return ``[balance, number of payments]`` by account, all 0."""
        return {account: [0, 0] for account in range(self.options["accounts"])}

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Run the operation ``f`` in a transaction, and return its result.

        Depending on the options, a payment also locks, looks up and unlocks its order in separate transactions.
        """
        if f != "pay":
            return await self.transact(client, f, value)
        locks = self.options["lock"] == "ttl" or self.mistake == "trust-the-lock"
        if locks:
            now_ms = await client.store.current_timestamp() >> LOGICAL_BITS
            await self.transact(client, "lock", [value[0], now_ms])
        answer = await self.transact(client, "look", value) if self.mistake != "none" else None
        answer = answer or await self.transact(client, f, value)
        if locks:
            await self.transact(client, "unlock", value)
        return answer

    async def lock(self, txn: Transaction, lock: list[int]) -> None:
        """Lock an order for ``LOCKED_MS``, or raise Refused if it is locked. ``lock`` is ``[order, now in ms]``."""
        order, now_ms = lock
        if (await txn.get(f"lock {order}") or 0) > now_ms:
            raise Refused("locked")
        await txn.put(f"lock {order}", now_ms + LOCKED_MS)

    async def unlock(self, txn: Transaction, order: list[int]) -> None:
        """Release the application's lock on the order whose number is ``order[0]``."""
        await txn.put(f"lock {order[0]}", 0)

    async def look(self, txn: Transaction, order: list[int]) -> list[int] | None:
        """Return the stored result of ``pay`` for the order whose number is ``order[0]``; None if it is unpaid."""
        return await txn.get(f"order {order[0]}")

    async def pay(self, txn: Transaction, order: list[int]) -> list[int]:
        """Pay the order ``[number, account, amount]``; return it with the account's new count of payments appended.

        If it was paid before, return the earlier result instead, unless a mistake is planted.
        """
        number, account, amount = order
        if self.mistake == "none" and (earlier := await self.look(txn, order)):
            return earlier
        balance, payments = await get_existing(txn, account)
        answer = [number, account, amount, payments + 1]
        await txn.put(account, [balance + amount, payments + 1])
        await txn.put(f"order {number}", answer)
        return answer

    async def read(self, txn: Reads, _: None) -> dict[str, Any]:
        """Read all accounts and orders in one snapshot."""
        found = await txn.scan()
        accounts = [found.pop(account, None) for account in range(self.options["accounts"])]
        return {"accounts": accounts, "orders": [found[key] for key in found if str(key).startswith("order")]}

    def next_write(self, draw: Stream) -> tuple[str, list[int]]:
        """Draw a payment: an order of unknown outcome if there is one, else a recent or a new order."""
        if self._uncertain:
            return "pay", self._uncertain.popleft()
        if self._recent and draw.chance(*RESEND_CHANCE):
            return "pay", draw.choice(self._recent)
        order = [next(self.unique), draw.below(self.options["accounts"]), draw.between(1, 100)]
        self._recent.append(order)
        return "pay", order

    def observe(self, op: Op) -> None:
        """Note the orders whose outcome is unknown."""
        if op.f == "pay" and op.type == INFO:
            self._uncertain.append(op.value[:3])

    def checkers(self) -> list[Checker]:
        """Return the checker that no order is paid twice or wrongly, followed by the base class's checkers."""
        return [Invariant("payments", find_wrong_payments), *super().checkers()]


def find_wrong_payments(history: History) -> Iterator[Finding]:
    """Find orders that were paid twice, lost, or paid although they failed, and accounts that do not fit them."""
    yield from find_lost_keys(history)
    failed = _failed_orders(history)
    answers: dict[int, tuple[int, list[int]]] = {}  # the first answer to each order, and the index of its completion
    for op in history.ops(OK_CODE):
        if op.f == "pay":
            first, answer = answers.setdefault(op.value[0], (op.index, op.value))
            if answer != op.value:
                text = f"order {op.value[0]} was payment {answer[3]} of its account, and later payment {op.value[3]}"
                yield "other-answer", [first, op.index], text
        elif op.f == "read":
            yield from find_absent(op, op.value["accounts"]) or _wrong_sums(op)
            orders = {order[0] for order in op.value["orders"]}
            for number in sorted(orders & failed):
                text = f"each attempt to pay order {number} failed, but a read has its payment"
                yield "refused-but-executed", [op.index], text
            began = int(history.pair[op.index])
            for number, (index, _) in answers.items():
                if index < began and number not in orders:
                    text = f"order {number} was paid, but a later read does not have it"
                    yield "lost-payment", [index, op.index], text


def _failed_orders(history: History) -> set[int]:
    """Return the orders that failed each time they were sent."""
    attempts = Counter[int]()  # that may have paid
    for op in history.ops():
        if op.f == "pay":
            attempts[op.value[0]] += (op.type == INVOKE) - (op.type == FAIL)
    return {number for number, count in attempts.items() if not count}


def _wrong_sums(read: Op) -> Iterator[Finding]:
    for account, (balance, payments) in enumerate(read.value["accounts"]):
        amounts = [order[2] for order in read.value["orders"] if order[1] == account]
        if (balance, payments) != (sum(amounts), len(amounts)):
            text = (
                f"account {account} got {payments} payments of {balance} in all, but there are {len(amounts)} orders "
            )
            name = "paid-twice" if payments > len(amounts) else "lost-payment"
            yield name, [read.index], f"{text}of {sum(amounts)}", naming(account)
