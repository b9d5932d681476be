"""Padded values: their sizes, and that every read checks them."""

import inspect
import zlib
from annotationlib import Format, get_annotations
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.api.errors import DamagedValue
from quorumquake.cluster.api.store import Compacts, ReadsReplicas, scans_reverse
from quorumquake.cluster.sim.client import SimStore, SimTxn
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.snapshot import SimSnapshot
from quorumquake.cluster.tikv.clients.client_go.store import GoStore
from quorumquake.cluster.tikv.clients.driver.transactions import DriverSnapshot, DriverTxn
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.deep.padding import PaddedReads, PaddedStore, PaddedTxn, Padding
from quorumquake.harness.deep.safe_point import BoundedStore, Bounds

SIZES = st.sampled_from(["mixed", "1", "255", "256", "5000"]).map(Padding)


@given(SIZES, st.binary(max_size=20), st.binary(max_size=300))
def test_a_value_comes_back_as_it_was_written(padding, key, value):
    assert padding.remove(key, padding.add(key, value)) == value


@given(st.binary(max_size=20), st.binary(max_size=100), st.integers(0, 299))
def test_a_changed_a_shortened_and_a_misplaced_value_are_noticed(key, value, at):
    padding = Padding("300")
    stored = padding.add(key, value)
    changed = stored[:at] + bytes([stored[at] ^ 1]) + stored[at + 1 :]
    for where, wrong in ((key, changed), (key, stored[:at]), (key, stored + b"\0"), (key + b"2", stored)):
        with pytest.raises(DamagedValue):
            padding.remove(where, wrong)


def test_mixed_sizes_lie_on_both_sides_of_255_bytes_reach_far_and_do_not_compress():
    values = [Padding("mixed").add(b"key", b"%d" % number) for number in range(2000)]
    sizes = Counter(map(len, values))
    assert min(sizes[254], sizes[255], sizes[256], sizes[257]) > 30
    assert min(sizes) < 20
    assert 90_000 < max(sizes) <= 102_400
    together = b"".join(values[:300])
    assert len(zlib.compress(together, 1)) > 0.99 * len(together)


def test_the_store_has_the_long_value_and_every_read_the_short_one():
    cluster = SimCluster(Streams(1))

    async def main():
        await cluster.start([])
        plain = cluster.store("a")
        store = PaddedStore(plain, Padding("1000"))
        txn = await store.begin("optimistic")
        await txn.put(b"a", b"1")
        await txn.insert(b"b", b"2")
        ts = await txn.commit()
        assert [len(value) for _, value in await (await plain.snapshot(ts)).scan(b"a", b"c", 9)] == [1000, 1000]
        locking = await store.begin("pessimistic")
        for reader in (await store.snapshot(ts), locking):
            assert (await reader.get(b"a"), await reader.get(b"c")) == (b"1", None)
            assert await reader.batch_get([b"b", b"c"]) == {b"b": b"2"}
            assert await reader.scan(b"a", b"c", 9) == [(b"a", b"1"), (b"b", b"2")]
            assert await reader.scan_reverse(b"a", b"c", 1) == [(b"b", b"2")]
        assert await locking.get_for_update(b"b") == b"2"

    cluster.run(main())


@pytest.mark.parametrize(
    ("layer", "kinds"),
    [
        (PaddedStore, (SimStore, GoStore)),
        (PaddedTxn, (SimTxn, DriverTxn)),
        (PaddedReads, (SimSnapshot, DriverSnapshot)),
    ],
)
def test_no_method_with_values_bypasses_the_padding(layer, kinds):
    """A padded value in a history would be a false alarm."""
    for kind in kinds:
        inner = object.__new__(kind)
        outer = layer(inner, Padding("mixed"))
        for name, method in inspect.getmembers(kind, inspect.iscoroutinefunction):
            types = get_annotations(method, format=Format.STRING)
            has_values = "value" in types or any(word in types["return"] for word in ("bytes", "ReplicaRead"))
            if has_values and not name.startswith("_"):
                assert getattr(outer, name).__self__ is outer, (kind, name)


def test_layers_have_the_abilities_of_their_store_and_no_others():
    for kind, is_able in ((GoStore, True), (SimStore, False)):
        store = PaddedStore(BoundedStore(object.__new__(kind), Bounds), Padding("mixed"))
        assert (isinstance(store, Compacts), isinstance(store, ReadsReplicas)) == (is_able, is_able)
    assert not scans_reverse(PaddedReads(object(), Padding("1")))
