"""Keys that are deleted and inserted again, and scans of them in both directions."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, cast

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.store.scans import INITIAL, LEFT_OUT, TOGGLE, find_wrong_scans, measure_scans
from quorumquake.cluster.api import Snapshot, Txn
from quorumquake.cluster.api.store import ScansReverse, driver_lacks, scans_reverse
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import READ, STALE_READ, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.base import TARGETS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import REGIONS, Key, Keyspace, Transaction, TxnClient
from quorumquake.workloads.parts.values import decode

PACES: Final = 5  # key k changes four times as often as key k + 1, and as often as key k + 5
MOST_KEYS: Final = 3  # of a transaction
SMALL_LIMIT: Final = 8
SLOWER_PACE_CHANCE: Final = (1, 4)  # of each step to slower keys, so that some stay deleted for long
ANY_BOUND_CHANCE: Final = (1, 3)  # that a scan's bound is any key; the others are at the borders of regions


class OrderedKeyspace(Keyspace):
    """Keys in the order of their numbers. Regions begin exactly at keys, where a scan is most easily off by one."""

    def __init__(self, workload: str, run_id: str, count: int) -> None:
        super().__init__(workload, run_id)
        self._digits = len(str(count))
        self.borders = [count * part // TARGETS for part in range(TARGETS)]  # where faults may split regions

    def bytes_of(self, key: Key) -> bytes:
        """Convert the number of a key to the bytes under which the store has it."""
        return self.start + b"%0*d" % (self._digits, int(key))

    def key_of(self, data: bytes) -> Key:
        """Convert a key of the store back to its number. Any other key becomes a text, which the checker reports."""
        number = data[len(self.start) :]
        is_ours = number.isdigit() and data == self.bytes_of(int(number))
        return int(number) if is_ours else data.decode(errors="backslashreplace")

    def split_keys(self) -> Sequence[bytes]:
        """Where each region but the first begins."""
        return [self.bytes_of(key) for key in self.borders[:: TARGETS // REGIONS][1:]]


class Scans(TxnWorkload):
    """Delete keys, insert them again, and scan both ways: a scan returns exactly the keys that exist.

    Some keys change all the time, so that scans pass many old versions and meet locks. Others stay deleted long enough
    for garbage collection and compactions to reach them. ``checkers.store.scans`` describes the operations.
    """

    name = "scans"
    claim = "strict-serializable"
    driver_needs = ("scan", "insert")
    driver_wishes = ("scan-reverse",)
    OPTIONS = (WorkloadOption("keys", 64, "how many keys there are", minimum=TARGETS), read_share(50))

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._count: int = options["keys"]
        self._keyspace = self._ordered = OrderedKeyspace(self.name, run_id, self._count)

    def initial(self) -> dict[int, int]:
        """Return an initial value for every key, so that the first deletion of each already hides a version."""
        return dict.fromkeys(range(self._count), INITIAL)

    def keys(self) -> list[bytes]:
        """Return keys that faults can be aimed at."""
        return [self._keyspace.bytes_of(key) for key in self._ordered.borders]

    async def perform(self, client: TxnClient, f: str, value: Any) -> None:
        """Run a range scan, or a transaction that inserts and deletes keys; put the pairs read in ``value["found"]``.

        So the history has them even if the outcome is unknown.
        """
        if f in (READ, STALE_READ):
            await client.read(lambda reader: self._scan(client, reader, value))
        else:
            value["found"] = None
            await self.transact(client, f, value)

    async def toggle(self, txn: Transaction, value: dict[str, Any]) -> None:
        """Delete the ``value["keys"]`` that exist and insert the others; put the old pairs in ``value["found"]``."""
        keys = value["keys"]
        await txn.lock(keys)
        await txn.read_ahead(keys)
        found = {key: _plain(there) for key in keys if (there := await txn.get(key)) is not None}
        value["found"] = [list(pair) for pair in found.items()]
        for key in keys:
            await (txn.delete(key) if key in found else txn.insert(key, value["id"]))

    async def _scan(self, client: TxnClient, reader: Txn | Snapshot, value: dict[str, Any]) -> None:
        """Scan the range that ``value`` describes, and put the pairs in ``value["found"]``.

        No client scans stale replicas, so a stale read also fetches the range by a batch get, into ``value["got"]``.
        """
        bytes_of = self._keyspace.bytes_of
        if value["reverse"] and (not scans_reverse(reader) or driver_lacks(client.store, "scan-reverse")):
            value |= {"reverse": False, LEFT_OUT: "reverse"}
        scan = cast("ScansReverse", reader).scan_reverse if value["reverse"] else reader.scan
        pairs = await scan(bytes_of(value["start"]), bytes_of(value["end"]), value["limit"])
        value["found"], client.notes["reads"] = self._decode(pairs)
        if client.modes.get("read_from") == "stale":
            got = await reader.batch_get([bytes_of(key) for key in range(value["start"], value["end"])])
            value["got"], _ = self._decode(got.items())

    def _decode(self, pairs: Iterable[tuple[bytes, bytes]]) -> tuple[list[list[Any]], list[tuple[Key, str]]]:
        """Decode stored pairs into two lists: ``[key, value]``, and ``(key, id of the transaction that wrote it)``."""
        rows = [(self._keyspace.key_of(key), *decode(data)) for key, data in pairs]
        return [[key, _plain(value)] for key, value, _ in rows], [(key, writer) for key, _, writer in rows]

    def next_write(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a toggle of a few keys, which deletes the present keys and inserts the absent ones."""
        keys = {self._draw_key(draw) for _ in range(draw.between(1, MOST_KEYS))}
        return TOGGLE, {"id": next(self.unique), "keys": sorted(keys)}

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the keys of a toggle."""
        return op.value["keys"] if op.f == TOGGLE else []

    def _draw_key(self, draw: Stream) -> int:
        pace = 0
        while pace < PACES - 1 and draw.chance(*SLOWER_PACE_CHANCE):
            pace += 1
        return draw.choice(range(pace, self._count, PACES))

    def next_read(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a scan of a range in either direction, half of the time with a limit that may end it early."""
        start, end = sorted((self._draw_bound(draw), self._draw_bound(draw)))
        if start == end:
            start, end = 0, self._count
        limit = draw.between(1, SMALL_LIMIT) if draw.chance(1, 2) else end - start + 1
        return READ, {"start": start, "end": end, "limit": limit, "reverse": draw.chance(1, 2)}

    def _draw_bound(self, draw: Stream) -> int:
        """Draw any key, or one at or beside a place where a region may begin."""
        if draw.chance(*ANY_BOUND_CHANCE):
            return draw.below(self._count + 1)
        border = draw.choice([*self._ordered.borders, self._count])
        return min(max(border + draw.choice((-1, 0, 0, 1)), 0), self._count)

    def final_operations(self) -> list[tuple[str, dict[str, Any]]]:
        """Return the final scans of all keys, one in each direction."""
        whole = {"start": 0, "end": self._count, "limit": self._count + 1}
        return [(READ, whole | {"reverse": True}), (READ, whole | {"reverse": False})]

    def checkers(self) -> list[Checker]:
        """Return the checker of the scans' results, followed by the base class's checkers."""
        return [Invariant("scans", find_wrong_scans, measure_scans), *super().checkers()]


def _plain(value: Any) -> int | str:
    """Return a number as it is, and damaged data as a short text."""
    return value if type(value) is int else f"{value!r:.80}"
