"""A workload: tickets are sold one after the other, each of them once.

Run it in its folder with `quorumquake run tickets:Tickets`.
"""

from collections.abc import Iterator

import quorumquake as qq


class Tickets(qq.TxnWorkload):
    """Sell tickets, each of them once."""

    claim = "strict-serializable"

    async def sell(self, txn: qq.Transaction, customer: int) -> int:
        """Sell the next ticket, in one transaction. What an operation returns is in the history."""
        ticket = await txn.get("next") or 0
        await txn.put("next", ticket + 1)
        await txn.put(ticket, customer)
        return ticket

    async def read(self, txn: qq.Reads, _: None) -> int:
        """Count the tickets that were sold."""
        return await txn.get("next") or 0

    def next_write(self, draw: qq.Stream) -> tuple[str, int]:
        """Draw the next operation that writes: its name and its value."""
        return "sell", draw.between(1, 1000)

    def checkers(self) -> list[qq.Checker]:
        """Return what judges the history."""
        return [qq.Invariant("sold-once", find_sold_twice), *super().checkers()]


def find_sold_twice(history: qq.History) -> Iterator[tuple[str, list[int], str]]:
    """Find tickets that two customers bought: the name of the anomaly, its operations, and a sentence."""
    sales: dict[int, int] = {}
    for op in history.ops():
        if op.f == "sell" and op.type == qq.OK:
            first = sales.setdefault(op.value, op.index)
            if first != op.index:
                yield "sold-twice", [first, op.index], f"ticket {op.value} was sold twice"
