"""Follows the subscriptions of a record: which commits each one delivered, and how far each range has come."""

from bisect import bisect_right

from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.commits import END
from quorumquake.harness.records.feed import Opened, Row


class Subscription:
    """Matches the commits of one subscription with their prewrites, by the rules of TiCDC.

    Attributes:
        position: its highest resolved timestamp, and at least its checkpoint.
        messages: how many it has received.
        unusable: for the key and start_ts of a commit that came, a sentence on why no consumer could use it.
    """

    def __init__(self, opened: Opened) -> None:
        self.opened = opened
        self.position = opened.checkpoint
        self.messages = 0
        self.is_initialized = False
        self.unusable: dict[tuple[str, int], str] = {}
        self._prewrites: dict[tuple[str, int], Row] = {}
        self._scanned: list[Row] = []  # whole commits; they count only once the safe point is known to spare the scan
        self._waiting: list[Row] = []  # commits and rollbacks whose prewrite the scan may still send

    def __str__(self) -> str:
        opened = self.opened
        where = f" (region {opened.region} on {opened.store})" if opened.store else ""
        return f"subscription {opened.subscription}{where}"

    @property
    def facts(self) -> Facts:
        """The store and the region, if the record names them."""
        return Facts(nodes=(self.opened.store,), regions=(self.opened.region,)) if self.opened.store else Facts()

    def take(self, rows: list[Row]) -> list[Row]:
        """Return the commits that these rows complete. One without a prewrite keeps the kind ``commit``."""
        commits: list[Row] = []
        for row in rows:
            if row.kind == "prewrite":
                if row.value or (row.key, row.start_ts) not in self._prewrites:  # a heartbeat sends an empty one
                    self._prewrites[row.key, row.start_ts] = row
            elif row.kind == "initialized":
                commits += self._initialize()
            elif not self.is_initialized:
                self._take_during_scan(row)
            elif row.kind == "rollback":
                self._prewrites.pop((row.key, row.start_ts), None)
            else:
                commits.append(self._matched(row))
        return commits

    def _take_during_scan(self, row: Row) -> None:
        prewrite = self._prewrites.get((row.key, row.start_ts))
        if row.kind == "committed" or (row.kind == "commit" and prewrite and prewrite.value):
            self._scanned.append(self._matched(row))
        else:
            self._waiting.append(row)

    def _initialize(self) -> list[Row]:
        self.is_initialized = True
        commits = self._scanned + [self._matched(row) for row in self._waiting if row.kind == "commit"]
        for row in self._waiting:
            self._prewrites.pop((row.key, row.start_ts), None)
        self._scanned = []
        self._waiting = []
        return commits

    def _matched(self, row: Row) -> Row:
        if row.kind == "commit" and (prewrite := self._prewrites.pop((row.key, row.start_ts), None)):
            row.kind = "committed"
            row.value = prewrite.value
            row.old_value = prewrite.old_value
        return row


class Progress:
    """For each key, the timestamp up to which subscriptions have followed it without a gap."""

    def __init__(self, first_ts: int) -> None:
        self._starts = ["", END]
        self._reached = [first_ts]  # for the keys from each start to the next

    def advance(self, opened: Opened, resolved_ts: int) -> bool:
        """Count a subscription's resolved timestamp. Return False if a gap lies before its checkpoint for some keys."""
        is_seamless = True
        for part in range(self._cut(opened.start), self._cut(opened.end)):
            if self._reached[part] < opened.checkpoint:
                is_seamless = False
            elif self._reached[part] < resolved_ts:
                self._reached[part] = resolved_ts
        return is_seamless

    def _cut(self, key: str) -> int:
        """Let a part begin at ``key``, and return its number."""
        part = bisect_right(self._starts, key) - 1
        if self._starts[part] == key:
            return part
        self._starts.insert(part + 1, key)
        self._reached.insert(part + 1, self._reached[part])
        return part + 1

    def lowest(self) -> tuple[int, str]:
        """Return the timestamp that all keys have reached, and the first key that is no further."""
        return min(zip(self._reached, self._starts, strict=False))

    def join_equal_parts(self) -> None:
        """Forget the borders that no longer matter, of which a long run has many."""
        kept = [part for part, ts in enumerate(self._reached) if not part or ts != self._reached[part - 1]]
        self._starts = [*(self._starts[part] for part in kept), END]
        self._reached = [self._reached[part] for part in kept]
