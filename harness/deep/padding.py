"""``--value-size``: makes the values of any workload long, and finds those that the cluster has lost or damaged.

TiKV keeps a value of up to 255 bytes in the record of its version, and a longer one in a column family of its own. A
padded store adds the padding to each write, and checks and removes it at each read. So workloads and histories never
see it. A stored value consists of the length of the workload's value in four bytes, that value, and the padding.

TiKV's ``DefaultNotFound`` is a lost value, unless the read may have been below the safe point.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, cast

from quorumquake.checkers.deep.stored_values import NAME, failed_at_values, find_wrong_values
from quorumquake.checkers.invariants import Invariant
from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import DamagedValue
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.api.raw import RAW_SCAN_LIMIT, RawAnswer, RawPair, is_raw
from quorumquake.cluster.api.store import ReplicaRead
from quorumquake.harness.commit_record.feature import RecordsCommits
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.op import READBACK, SAFE_POINT, UNCONFIRMED_TS, Op
from quorumquake.harness.feature import CheckCase, Feature, Stage
from quorumquake.harness.history.history import History
from quorumquake.harness.tested_system import system_of
from quorumquake.workloads.parts.registry import traits_of

HEADER: Final = 4  # bytes
# The sizes of ``mixed``, each range with its share in percent. The mean is 2.3 KB: some workloads read all they wrote.
MIXED_SIZES: Final = (
    (30, range(250)),
    (35, range(250, 261)),
    (25, range(261, 2_000)),
    (8, range(2_000, 16_000)),
    (2, range(16_000, 100 * 1024 + 1)),
)
_RANGES: Final = tuple(sizes for share, sizes in MIXED_SIZES for _ in range(share))

Pairs = list[tuple[bytes, bytes]]


class Padding:
    """Pads values to ``size``: a number of bytes, or ``mixed``. Size and padding follow from the key and the value."""

    def __init__(self, size: str) -> None:
        self._ranges = _RANGES if size == MIXED else (range(int(size), int(size) + 1),)

    def add(self, key: bytes, value: bytes) -> bytes:
        """Return a value with its length in front and its padding behind. A value that is too long gets no padding."""
        head = len(value).to_bytes(HEADER) + value
        noise = hashlib.shake_128(head + key)
        draw, which = divmod(int.from_bytes(noise.digest(8)), len(self._ranges))
        sizes = self._ranges[which]
        return head + noise.digest(max(0, sizes[draw % len(sizes)] - len(head)))

    def remove(self, key: bytes, stored: bytes) -> bytes:
        """Verify the padding of a stored value, and return the value without it.

        Raises:
            DamagedValue: ``add`` cannot have made these bytes for this key.
        """
        value = stored[HEADER : HEADER + int.from_bytes(stored[:HEADER])]
        expected = self.add(key, value)
        if stored != expected:
            pairs = enumerate(zip(stored, expected, strict=False))
            first = next((at for at, (one, other) in pairs if one != other), min(len(stored), len(expected)))
            name = key.decode(errors="backslashreplace")
            raise DamagedValue(f"the {len(stored):,} bytes of key {name} are wrong from byte {first:,} on")
        return value

    def remove_all(self, pairs: Iterable[tuple[bytes, bytes]]) -> Pairs:
        """Verify and remove the padding of the value in each pair of key and value."""
        return [(key, self.remove(key, stored)) for key, stored in pairs]


class PaddedStore(Layer):
    """A ``Store`` whose transactions and snapshots pad their values."""

    def __init__(self, inner: Store, padding: Padding) -> None:
        super().__init__(inner)
        self._padding = padding
        if hasattr(inner, "read_replica"):
            self.read_replica = self._read_replica
        if is_raw(inner):
            self.raw = self._raw

    async def begin(self, *modes: Any, **named: Any) -> PaddedTxn:
        """Start a transaction."""
        return PaddedTxn(await self.inner.begin(*modes, **named), self._padding)

    async def snapshot(self, *where: Any, **named: Any) -> PaddedReads:
        """Return a snapshot."""
        return PaddedReads(await self.inner.snapshot(*where, **named), self._padding)

    async def _read_replica(self, replica: int, keys: Sequence[bytes], ts: int) -> ReplicaRead:
        read = await self.inner.read_replica(replica, keys, ts)
        return ReplicaRead(dict(self._padding.remove_all(read.values.items())), read.stores)

    async def _raw(self, call: str, pairs: Sequence[RawPair], limit: int = RAW_SCAN_LIMIT) -> RawAnswer:
        answer = await self.inner.raw(call, _changed(self._padding.add, pairs), limit)
        return answer._replace(pairs=_changed(self._padding.remove, answer.pairs))


def _changed(change: Callable[[bytes, bytes], bytes], pairs: Sequence[RawPair]) -> list[RawPair]:
    return [(key, None if value is None else change(key, value)) for key, value in pairs]


class PaddedReads(Layer):
    """The reads of a transaction or a snapshot. Each raises DamagedValue if the padding is wrong."""

    def __init__(self, inner: Any, padding: Padding) -> None:
        super().__init__(inner)
        self._padding = padding
        if hasattr(inner, "scan_reverse"):
            self.scan_reverse = self._scan_reverse

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        return self._value(key, await self.inner.get(key))

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys."""
        return dict(self._padding.remove_all((await self.inner.batch_get(keys)).items()))

    async def scan(self, start: bytes, end: bytes, limit: int) -> Pairs:
        """Read a range."""
        return self._padding.remove_all(await self.inner.scan(start, end, limit))

    async def _scan_reverse(self, start: bytes, end: bytes, limit: int) -> Pairs:
        return self._padding.remove_all(await self.inner.scan_reverse(start, end, limit))

    def _value(self, key: bytes, stored: bytes | None) -> bytes | None:
        return None if stored is None else self._padding.remove(key, stored)


class PaddedTxn(PaddedReads):
    """A transaction that pads the values that it writes, and removes the padding from the values that it reads."""

    append = None  # SQL would extend a value behind its padding

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock a key and read it."""
        return self._value(key, await self.inner.get_for_update(key))

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        await self.inner.put(key, self._padding.add(key, value))

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist."""
        await self.inner.insert(key, self._padding.add(key, value))


class LongValues(Feature):
    """Pads all values of the workload to the size of ``--value-size``."""

    stage = Stage.STORED_DATA
    after = (RecordsCommits,)  # they record the bytes that the stores get

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(DeepOptions.read(spec).padded_to)

    def refuse(self, workload: Workload) -> None:
        system_of(self.spec).require_tikv("--value-size")
        if not traits_of(workload).has_plain_values:
            raise UsageError(f"the stores parse the values of {self.spec.workload}, so omit --value-size")

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        return cast("Store", PaddedStore(store, Padding(DeepOptions.read(self.spec).padded_to)))


class LostValues(Feature):
    """Adds the checker of lost and damaged values if the run pads its values, or if a read met such a value."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(DeepOptions.read(spec).padded_to) or spec.uses_library or DeepOptions.read(spec).deep

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        if not DeepOptions.read(self.spec).padded_to and not failed_at_values(case.history):
            return checkers
        return [*checkers, Invariant(NAME, partial(find_wrong_values, partial(self._may_be_collected, case.workload)))]

    def _may_be_collected(self, workload: Workload, history: History, op: Op) -> bool:
        if DeepOptions.read(self.spec).deep:  # see ``safe_point``
            return False
        if {SAFE_POINT, UNCONFIRMED_TS} & (op.ext or {}).keys():  # see ``checkers.store.old_reads``
            return False
        if op.f == READBACK and not self.spec.cluster_choice.owned:  # older versions did not ask for the safe point
            return True
        return traits_of(workload).may_be_collected(history, op)
