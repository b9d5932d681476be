"""A stock that is sold under pessimistic locks, beside a local cache in each process."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant
from quorumquake.cluster.api import Store
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import FAIL, INVOKE, OK, Op
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.base import TxnWorkload, read_share
from quorumquake.workloads.parts.client import Reads, Refused, Transaction, TxnClient
from quorumquake.workloads.parts.lost_keys import find_absent, find_lost_keys, get_existing

DELIVERED: Final = 20  # pieces in a delivery
_OPERATIONS: Final = by_weight({"sell": 15, "look": 4, "deliver": 1})  # mostly sales, which race for a piece

Stock = list[int]  # how many pieces were sold, and how many were delivered


class Cache(TxnWorkload):
    """Sell pieces of a few items, each piece once, while every process caches the stock.

    A sale locks the item, removes it from the cache, and reads the stock from the store. Only after the commit it puts
    the new stock into the cache. So the cached stock may be old, which affects only readers of the cache.
    """

    name = "cache"
    claim = "strict-serializable"
    usual_locks = "pessimistic"
    MISTAKES = frozendict({
        "cache-under-lock": "The application takes the stock from its cache although it holds the lock."
    })
    OPTIONS = (WorkloadOption("items", 4, "how many items there are", minimum=1), read_share(5))

    def initial(self) -> dict[int, Stock]:
        """Return the initial stock of each item: one delivery."""
        return {item: [0, DELIVERED] for item in range(self.options["items"])}

    def client(self, store: Store) -> TxnClient:
        """Make the client of one process, with a cache of its own."""
        cache: dict[int, Stock] = {}

        async def perform(client: TxnClient, f: str, value: Any) -> Any:
            if f == "look":
                return [value, cache.get(value)]
            if f != "sell":
                return await self.transact(client, f, value)
            known = cache.pop(value, None)
            item, stock = await self.transact(client, f, [value, known if self.mistake == "cache-under-lock" else None])
            cache[item] = stock
            return [item, stock]

        return self.client_of(store, perform)

    async def sell(self, txn: Transaction, order: list[Any]) -> list[Any]:
        """Sell one piece of an item; return ``[item, [sold, delivered]]`` after the sale, or refuse if it is sold out.

        ``order`` is the item and a cached stock, which replaces the stored one unless it is None.
        """
        item, known = order
        stock = await get_existing(txn, item)
        sold, delivered = known or stock
        if sold == delivered:
            raise Refused("sold-out")
        await txn.put(item, [sold + 1, delivered])
        return [item, [sold + 1, delivered]]

    async def deliver(self, txn: Transaction, item: int) -> None:
        """Add a delivery to the stock of an item."""
        sold, delivered = await get_existing(txn, item)
        await txn.put(item, [sold, delivered + DELIVERED])

    async def read(self, txn: Reads, _: None) -> list[Stock]:
        """Read the stock of all items in one snapshot."""
        return [await txn.get(item) for item in range(self.options["items"])]

    def next_write(self, draw: Stream) -> tuple[str, int]:
        """Draw an operation on a random item: mostly a sale, sometimes a look at the cache or a delivery."""
        f = draw.choice(_OPERATIONS)
        return f, draw.below(self.options["items"])

    def checkers(self) -> list[Checker]:
        """Return the checker for oversold items and wrong stocks, followed by the base class's checkers."""
        return [Invariant("stock", find_oversold), *super().checkers()]


def find_oversold(history: History) -> Iterator[Finding]:
    """Find pieces that were sold twice, and final stocks that the sales and deliveries do not explain."""
    yield from find_lost_keys(history)
    sales: dict[tuple[int, int], int] = {}  # the index of the completion, by item and piece
    entries = Counter[tuple[str, str, int]]()  # by the name of the operation, the type of the entry, and the item
    for op in history.ops():
        if op.f == "sell" and op.type == OK:
            item, (piece, _) = op.value
            first = sales.setdefault((item, piece), op.index)
            if first != op.index:
                yield "sold-twice", [first, op.index], f"piece {piece} of item {item} was sold twice"
        elif op.f in ("sell", "deliver"):
            entries[op.f, op.type, op.value] += 1
        elif op.f == "read" and op.type == OK:
            yield from find_absent(op, op.value) or (_wrong_stocks(op, sales, entries) if op.is_final else ())


def _wrong_stocks(
    read: Op, sales: Iterable[tuple[int, int]], entries: Counter[tuple[str, str, int]]
) -> Iterator[Finding]:
    """Yield a finding for each item whose stock in a final read does not match its sales and deliveries.

    ``sales`` has a pair that begins with the item for each sold piece. ``entries`` counts the history's entries by
    operation name, type and item.
    """
    for item, (sold, delivered) in enumerate(read.value):
        count = sum(sold_item == item for sold_item, _ in sales)
        most_sales, most_deliveries = (entries[f, INVOKE, item] - entries[f, FAIL, item] for f in ("sell", "deliver"))
        low, high = (DELIVERED * (1 + deliveries) for deliveries in (entries["deliver", OK, item], most_deliveries))
        stock = f"but the stock says {sold} of {delivered}"
        if count > sold or sold > delivered:
            yield "oversold", [read.index], f"{count} pieces of item {item} were sold, {stock}"
        elif sold > most_sales:
            yield "wrong-stock", [read.index], f"at most {most_sales} pieces of item {item} were sold, {stock}"
        elif not low <= delivered <= high:
            pieces = f"{low} to {high}" if low < high else low
            yield "wrong-stock", [read.index], f"{pieces} pieces of item {item} were delivered, {stock}"
