"""Draws the queries of the workload ``table``. Each has only what TiDB combines; see docs/checks.md#the-coprocessor."""

from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.harness.records.table.selects import Query, QueryKind

EVERYTHING: Final = ((-(1 << 62), 1 << 62),)

_KINDS: Final[frozendict[QueryKind, int]] = frozendict({
    "rows": 5,
    "accounts": 1,
    "sum": 2,
    "index": 3,
    "index-sum": 1,
    "lookup": 5,
})
_LIMITS: Final = (0, 0, 0, 1, 7, 32, 33, 70)  # a store reads 32 rows first, then 64
_PAGES: Final = (0, 0, 1, 1, 40, 128)  # a page ends only after such a batch
_RANGES: Final = (1, 1, 2, 4, 20)
_BATCH_CHANCE: Final = (1, 4)
_CACHE_CHANCE: Final = (3, 4)
_REMEMBERED: Final = 12  # queries
_REPEAT_CHANCE: Final = (2, 3)  # only a repeated query can hit the cache
_SMALL_TASK: Final = 32  # rows; TiDB batches no larger tasks


class Queries:
    """Draws queries, and repeats many of them.

    Attributes:
        has_lookups: whether it may draw index lookups.
    """

    def __init__(self, accounts: int, usual_balance: int, max_transfer: int) -> None:
        self.has_lookups = True
        self._accounts = range(-1, accounts + 2)
        reach = max(4 * max_transfer, *_RANGES)
        self._balances = range(usual_balance - reach, usual_balance + reach + 1)
        self._recent: list[Query] = []

    def draw(self, draw: Stream) -> Query:
        """Draw a new query, or a recent one."""
        if self._recent and draw.chance(*_REPEAT_CHANCE):
            return draw.choice(self._recent)
        query = self._new(draw)
        if query.cache:
            self._recent = [*self._recent, query][-_REMEMBERED:]
        return query

    def _new(self, draw: Stream) -> Query:
        kinds: list[QueryKind] = [kind for kind in by_weight(_KINDS) if kind != "lookup" or self.has_lookups]
        query = Query(draw.choice(kinds), EVERYTHING, cache=draw.chance(*_CACHE_CHANCE), chunks=draw.chance(1, 2))
        if query.kind in ("rows", "sum") and draw.chance(*_BATCH_CHANCE):  # the second half of TiDB's own lookup
            accounts = draw.sample(self._accounts, min(draw.between(2, _SMALL_TASK), len(self._accounts)))
            return replace(query, ranges=tuple((account, account + 1) for account in sorted(accounts)), batch=True)
        ranges = _draw_ranges(draw, self._balances if query.uses_index else self._accounts)
        limit = 0 if query.adds_up else draw.choice(_LIMITS)
        if query.kind == "lookup":  # a store looks up in several rounds only if it scans many entries
            whole = replace(query, cache=False)
            return whole if draw.chance(1, 2) else replace(whole, ranges=ranges, limit=limit)
        desc = not query.adds_up and draw.chance(1, 2)
        return replace(query, ranges=ranges, limit=limit, desc=desc, page=draw.choice(_PAGES))


def _draw_ranges(draw: Stream, values: range) -> tuple[tuple[int, int], ...]:
    """Draw everything, or some ranges. Half of the time, some of these have one value, which a store reads by a get."""
    if draw.chance(1, 3):
        return EVERYTHING
    bounds = sorted(draw.sample(values, 2 * min(draw.choice(_RANGES), len(values) // 2)))
    has_points = draw.chance(1, 2)
    pairs = zip(bounds[::2], bounds[1::2], strict=True)
    return tuple((start, start + 1 if has_points and draw.chance(1, 2) else end) for start, end in pairs)


def for_replicas(query: Query) -> Query:
    """Return what TiDB sends instead of a query if followers may answer: it neither batches nor pushes lookups down."""
    return replace(query, kind="index" if query.kind == "lookup" else query.kind, batch=False)
