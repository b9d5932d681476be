"""Registers in TiKV's raw API, without transactions."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.checkers.register.raw import FOUND, READS, RawRegisters
from quorumquake.checkers.run.stats import Stats
from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError, Undetermined
from quorumquake.cluster.api.raw import RAW_CALLS, RAW_KEYS, RawPair, RawStore, is_raw
from quorumquake.harness.core.interfaces import Checker, WorkloadOption
from quorumquake.harness.core.op import ATTEMPTS, OK, Op
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.workloads.parts.base import KEYS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import Key, Keyspace, Refused, TxnClient
from quorumquake.workloads.parts.values import decode, encode

BATCH: Final = WorkloadOption("batch", 4, "the most keys of a batch or a scan", minimum=2)
ARGUMENTS: Final = WorkloadOption(
    "arguments", "plain", "`extreme` has long and binary keys, and scans with tight limits", ("plain", "extreme")
)
_TAILS: Final = (b"", b"\0", b"\xff" * 3_400, b"\0" * 9, b"\xff" * 9)  # TiKV encodes keys in groups of 8 bytes
NOT_SWAPPED: Final = "unexpected-value"
_READS: Final = by_weight({"get": 4, "batch-get": 1, "scan": 1})
# Deletes are rare, because a read of an absent key does not show which of them it saw.
_WRITES: Final = by_weight({"cas": 5, "put": 3, "batch-put": 2, "delete": 1, "batch-delete": 1})


class _ExtremeKeyspace(Keyspace):
    def bytes_of(self, key: Key) -> bytes:
        return super().bytes_of(key) + _TAILS[int(key) % len(_TAILS)]

    def key_of(self, data: bytes) -> Key:
        return super().key_of(data.rstrip(b"\0\xff"))


class Raw(TxnWorkload):
    """Get, put, delete, scan and compare-and-swap keys by RawKV, also in batches (needs a real TiKV).

    The value of an operation is a list of keys with their values.
    """

    name = "raw"
    claim = "linearizable"
    has_transactions = False
    needs = (RAW_KEYS,)
    driver_needs = ("raw-get", "raw-put")
    driver_wishes = tuple(f"raw-{call}" for call in RAW_CALLS)
    OPTIONS = (KEYS, read_share(50), BATCH, ARGUMENTS)

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._is_extreme = options.get(ARGUMENTS.name) == "extreme"
        if self._is_extreme:
            self._keyspace = _ExtremeKeyspace(self.name, run_id)
        self._keys = sorted(range(options["keys"]), key=self._keyspace.bytes_of)
        # A delete of unknown outcome excuses a key that is absent, so the other half of the keys is never deleted.
        self._deleted = range(options["keys"] // 2, options["keys"])
        self._batch: int = options.get(BATCH.name, BATCH.default)
        self._latest: dict[int, Any] = {}  # of each key, the last value that an operation reported

    async def setup(self, store: Store) -> None:
        """Do nothing: all keys begin absent."""

    def next_read(self, draw: Stream) -> tuple[str, Any]:
        """Draw a get of one key, a batch get of random keys, or a scan of neighbouring keys."""
        f = self._draw_call(draw, _READS)
        if f == "scan":
            return f, [[key, None] for key in self._keys[draw.below(len(self._keys)) :][: self._batch]]
        return f, [[key, None] for key in self._some(draw, f, self._keys)]

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a put of unique values, a delete, or a compare-and-swap that expects the latest known value."""
        f = self._draw_call(draw, _WRITES)
        if f.endswith("delete"):
            return f, [[key, None] for key in self._some(draw, f, self._deleted)]
        pairs = [(key, next(self.unique)) for key in self._some(draw, f, self._keys)]
        return f, [[key, [self._latest.get(key), new] if f == "cas" else new] for key, new in pairs]

    def keys_to_write(self, op: Op) -> list[Any]:
        """Return the keys of a put, a delete or a compare-and-swap."""
        return [key for key, _ in op.value] if op.f in _WRITES else []

    def _draw_call(self, draw: Stream, calls: Sequence[str]) -> str:
        return draw.choice([f for f in calls if self._has(f)])

    def _some(self, draw: Stream, f: str, keys: Sequence[int]) -> list[int]:
        """Draw several of the keys for a batch operation ``f``, and one key for any other."""
        return draw.sample(keys, min(draw.between(2, self._batch), len(keys)) if f.startswith("batch") else 1)

    def _has(self, call: str) -> bool:
        return f"raw-{call}" not in self.driver_lacks

    def observe(self, op: Op) -> None:
        """Remember the values that a successful operation read or wrote, for later compare-and-swaps."""
        if op.type == OK:
            self._latest |= {key: value[1] if op.f == "cas" else value for key, value in op.value}

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return the final reads of every key: by get, by batch get and by scan."""
        everything = [[key, None] for key in self._keys]
        reads = [*(("get", [pair]) for pair in everything), ("batch-get", everything), ("scan", everything)]
        return [(f, value) for f, value in reads if self._has(f)]

    def checkers(self) -> Sequence[Checker]:
        """Return the checkers of TiKV. The feature ``ClientLibrary`` adds the checkers of the library."""
        return (RawRegisters(), Stats())

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Carry out an operation by RawKV. A read returns its keys with their values."""
        assert is_raw(client.store)
        if f in READS:
            found = self._decoded(await self._read(client.store, f, value))
            return [*found, *([key, None] for key, _ in value if all(key != other for other, _ in found))]
        try:
            answer = await client.store.raw(f, self._arguments(f, value))
        except StoreError as error:
            client.notes |= error.notes
            raise _failure(error.word, str(error), error.notes.get(ATTEMPTS)) from None
        if answer.pairs or max(answer.attempts) > 1:
            client.notes[ATTEMPTS] = list(answer.attempts)
        if answer.pairs:
            client.notes[FOUND] = self._decoded(answer.pairs)[0][1]
            raise _failure(NOT_SWAPPED, "", answer.attempts)
        return None

    async def _read(self, store: RawStore, f: str, value: Any) -> Sequence[RawPair]:
        """Read by one call. An extreme scan takes two: the limit of the first is 1, or half of the keys, or all."""
        arguments = self._arguments(f, value)
        if f != "scan" or not self._is_extreme:
            return (await store.raw(f, arguments)).pairs
        limit = (1, len(value) // 2 + 1, len(value))[value[0][0] % 3]
        found = list((await store.raw(f, arguments, limit)).pairs)
        if len(found) >= limit and (start := found[-1][0] + b"\0") < arguments[1][0]:
            found += (await store.raw(f, [(start, None), arguments[1]])).pairs
        return found

    def _arguments(self, f: str, value: Any) -> list[RawPair]:
        name = self._keyspace.bytes_of
        if f == "scan":
            return [(name(value[0][0]), None), (name(value[-1][0]) + b"\0", None)]
        pairs = [(value[0][0], item) for item in value[0][1]] if f == "cas" else value
        return [(name(key), None if item is None else encode(item, self.name)) for key, item in pairs]

    def _decoded(self, pairs: Sequence[RawPair]) -> list[list[Any]]:
        return [[self._keyspace.key_of(key), None if data is None else decode(data)[0]] for key, data in pairs]


def _failure(word: str, message: str, attempts: Sequence[int] | None) -> StoreError:
    """Return the error of a failed write, with the short name ``word``: ``Refused`` if definite, else ``Undetermined``.

    It is definite only if ``attempts``, the counts of the attempts that may have written, are known and all 0.
    """
    error = Refused(word) if attempts and not any(attempts) else Undetermined()
    error.word = word
    error.args = (message,)
    return error
