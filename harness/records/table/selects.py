"""The queries of the workload ``table``, and their answers, as histories have them.

A select is a ``read`` of the bank that names no account. Its value has a ``Query`` in ``select``, and after a success
a list of ``Part`` in ``parts``.
"""

from typing import Final, Literal

import msgspec

from quorumquake.harness.core.op import READ, Op

TABLE: Final = "table"  # the workload, and its checker
SELECT: Final = "select"
PARTS: Final = "parts"

QueryKind = Literal["rows", "accounts", "sum", "index", "index-sum", "lookup"]
KIND_WORDS: Final[frozendict[QueryKind, str]] = frozendict({
    "rows": "scan of the table",
    "accounts": "scan of the table's keys",
    "sum": "sum over the table",
    "index": "scan of the index",
    "index-sum": "sum over the index",
    "lookup": "index lookup",
})


class Query(msgspec.Struct, frozen=True, omit_defaults=True):
    """What TiDB pushes down to the stores for one statement.

    Attributes:
        kind: what the stores do.
        ranges: accounts, or balances if the query uses the index. They ascend, and each excludes its end.
        desc: whether the scan begins at the end.
        limit: the most rows of each answer; 0: no limit.
        page: the least number of rows of the first page; 0: no pages.
        batch: whether one request may have the tasks of several regions.
        cache: whether the client keeps answers, and asks the store whether they still hold.
        chunks: whether it asks for columns instead of datums.
    """

    kind: QueryKind
    ranges: tuple[tuple[int, int], ...]
    desc: bool = False
    limit: int = 0
    page: int = 0
    batch: bool = False
    cache: bool = False
    chunks: bool = False

    @property
    def uses_index(self) -> bool:
        """Whether the stores scan the index."""
        return self.kind in ("index", "index-sum", "lookup")

    @property
    def adds_up(self) -> bool:
        """Whether the stores return a count and a sum."""
        return self.kind in ("sum", "index-sum")


class Part(msgspec.Struct, frozen=True, omit_defaults=True):
    """The answer of one store to one task of a query.

    Attributes:
        store: the address of the store.
        served_as: ``leader``, ``follower`` or ``stale``.
        region: the region of the task.
        span: the key range that the answer covers, with an exclusive end; hexadecimal, without the table's prefix.
        rows: by the kind of query ``[account, balance, version]``, ``[account]``, ``[balance, account]`` or
            ``[count, sum]``.
        entries: ``[balance, account]`` for each row that a lookup has not fetched.
        is_page: whether the store ended the answer early.
        batched: whether the task was in the request for another region.
        cached_at: if the store confirmed a cached answer, the timestamp of that answer.
        damage: why the answer cannot be decoded; else empty.
    """

    store: str
    served_as: str
    region: int
    span: tuple[str, str]
    rows: tuple[tuple[int, ...], ...] = ()
    entries: tuple[tuple[int, int], ...] = ()
    is_page: bool = False
    batched: bool = False
    cached_at: int = 0
    damage: str = ""


def kind_words(kind: object) -> str:
    """Return the words for the kind of a query. ``kind`` comes from a file, so it may have any type."""
    return next((words for known, words in KIND_WORDS.items() if known == kind), "query")


def is_select(op: Op) -> bool:
    """Return whether an entry of a history belongs to a select."""
    return op.f == READ and isinstance(op.value, dict) and SELECT in op.value
