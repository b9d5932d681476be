"""The bank's option ``load=spread``: each operation goes to the region in which the fewest of its kind are open.

If clients choose accounts at random, all of them soon wait for the one region or lock that a fault has blocked. Here a
blocked region keeps its share of the readers and writers, and gets the next one whenever one gives up. The others go
on. No clock takes part in the choice.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise
from typing import Any, Final

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, READ, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import (
    READER_EVERY,
    MainOperations,
    TxnWorkload,
    client_threads,
    is_reading_thread,
)
from quorumquake.workloads.parts.client import REGIONS

UNIFORM: Final = "uniform"
SPREAD: Final = "spread"

_ACROSS_CHANCE: Final = (1, 3)  # that a transfer joins two regions; only the others can commit in one phase
_CONFLICT_CHANCE: Final = (1, 4)  # that a transfer may take an account which an open transfer uses
_READ_ACCOUNTS: Final = 4  # of a partial read


class Traffic:
    """Follows the open operations, and chooses the accounts of the next ones.

    Args:
        permanent: the number of accounts that always exist. The temporary ones follow them, in the last region.

    Attributes:
        borders: the first account of each region but the first.
    """

    def __init__(self, permanent: int) -> None:
        count = min(REGIONS, permanent)
        self.borders = [permanent * region // count for region in range(1, count)]
        self._regions = [range(*ends) for ends in pairwise([0, *self.borders, permanent])]
        self._transfers: dict[int, Sequence[int]] = {}  # the accounts of the open ones, by id
        self._reads: dict[int, Sequence[int]] = {}  # likewise; reads of all accounts have clients of their own

    def observe(self, op: Op) -> None:
        """Note that a transfer or a partial read has begun or ended."""
        if op.f == "transfer":
            open_ones, accounts = self._transfers, (op.value["from"], op.value["to"])
        elif op.f == READ and "accounts" in op.value:
            open_ones, accounts = self._reads, op.value["accounts"]
        else:
            return
        if op.type == INVOKE:
            open_ones[op.value["id"]] = accounts
        else:
            open_ones.pop(op.value["id"], None)

    def is_in_last_region(self, account: int) -> bool:
        """Return whether an account shares its region with the temporary accounts."""
        return self._region_of(account) == len(self.borders)

    def draw_pair(self, draw: Stream, usable: Sequence[int]) -> list[int]:
        """Draw two of the ``usable`` accounts for a transfer. Most transfers avoid the accounts of open ones."""
        order = self._quietest_first(draw, self._transfers.values())
        busy = () if draw.chance(*_CONFLICT_CHANCE) else self._written()
        shuffled = draw.shuffle(usable)
        first = min(shuffled, key=lambda account: (order.index(self._region_of(account)), account in busy))
        if draw.chance(*_ACROSS_CHANCE):
            order.append(order.pop(order.index(self._region_of(first))))
        others = (account for account in shuffled if account != first)
        return [first, min(others, key=lambda account: (order.index(self._region_of(account)), account in busy))]

    def draw_read(self, draw: Stream) -> list[int]:
        """Draw some permanent accounts of one region, for a partial read.

        Half of the reads prefer the accounts of open transfers, because a read must race with a commit to show most
        bugs. The others avoid them, so that a lock cannot stop all reads of its region.
        """
        region = self._regions[self._quietest_first(draw, self._reads.values())[0]]
        written, wants_race = self._written(), draw.chance(1, 2)
        ranked = sorted(draw.shuffle(region), key=lambda account: (account in written) != wants_race)
        return sorted(ranked[:_READ_ACCOUNTS])

    def _written(self) -> set[int]:
        return {account for accounts in self._transfers.values() for account in accounts}

    def _region_of(self, account: int) -> int:
        return bisect_right(self.borders, account)

    def _quietest_first(self, draw: Stream, open_ones: Collection[Sequence[int]]) -> list[int]:
        """Order the regions by how many of these operations they have. Equal ones come in a random order."""
        touched = [region for accounts in open_ones for region in {self._region_of(account) for account in accounts}]
        return sorted(draw.shuffle(range(len(self._regions))), key=touched.count)


class SpreadOperations(MainOperations):
    """Only the threads that never write read all accounts. ``partial_read`` draws the reads of the other threads."""

    def __init__(self, workload: TxnWorkload, partial_read: Callable[[Stream], tuple[str, Any]]) -> None:
        super().__init__(workload)
        self._partial_read = partial_read

    def _reads(self, ctx: Context, thread: int | str, stream: Stream) -> bool:
        """Give the writing threads the whole share of reads too, because a read of all accounts takes far longer."""
        del ctx
        share = self._workload.read_share
        return bool(share) and (is_reading_thread(thread) or stream.below(100) < share)

    def _draw_read(self, ctx: Context, thread: int | str, stream: Stream) -> tuple[str, Any]:
        if is_reading_thread(thread) or client_threads(ctx) < READER_EVERY:
            return super()._draw_read(ctx, thread, stream)
        return self._partial_read(stream)
