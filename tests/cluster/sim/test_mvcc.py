"""Multi-version data across kills, splits and snapshots. ``test_percolator.py`` compares its reads with a model."""

import copy
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.sim.mvcc import DEFAULT, LOCK, WRITE, Batch, Lock, Mvcc, WriteRecord

KEYS = (b"a", b"b", b"c", b"d")


def contents(mvcc: Mvcc) -> tuple[Any, ...]:
    """Return everything that a reader can see. A key without records and lock counts as absent."""
    visible = [key for key in mvcc.keys(b"", b"") if mvcc.write[key] or key in mvcc.lock]
    return dict(mvcc.default), dict(mvcc.lock), {k: list(r) for k, r in mvcc.write.items() if r}, visible


timestamps = st.integers(1, 12)
keys = st.sampled_from(KEYS)
locks = st.builds(Lock, st.sampled_from(["put", "lock"]), keys, timestamps, st.just(3000))


@st.composite
def records(draw: st.DrawFn) -> WriteRecord:
    commit_ts = draw(timestamps)
    kind = draw(st.sampled_from(["put", "delete", "lock", "rollback"]))
    start_ts = commit_ts if kind == "rollback" else draw(st.integers(0, commit_ts - 1))
    return WriteRecord(commit_ts, kind, start_ts, draw(st.booleans()))


changes = st.one_of(
    st.tuples(st.just(DEFAULT), st.tuples(keys, st.integers(0, 12)), st.none() | st.binary(max_size=2)),
    st.tuples(st.just(LOCK), keys, st.none() | locks),
    st.tuples(st.just(WRITE), keys, records()),
)
batches = st.lists(changes, max_size=5).map(tuple)


@settings(deadline=None, derandomize=True)
@given(st.lists(batches | keys | st.just(None), max_size=6), st.lists(batches, max_size=6))
def test_a_kill_restores_the_last_flush_and_a_replay_the_state_before(
    before: list[Batch | bytes | None], after: list[Batch]
) -> None:
    """``before`` also has splits (a key) and snapshots (None), which flush. ``after`` is lost and replayed twice."""
    mvcc, other = Mvcc(), Mvcc()
    other.apply(((DEFAULT, (b"z", 1), b"other"), (WRITE, b"z", WriteRecord(2, "put", 1))))
    for step in before:
        if step is None:
            mvcc.restore(other.snapshot())
        elif isinstance(step, bytes):
            mvcc.split(step).apply(((DEFAULT, (step, 99), b"in the child only"),))
        else:
            mvcc.apply(step)
    if before and isinstance(before[-1], tuple):
        mvcc.flush()
    flushed = copy.deepcopy(contents(mvcc))

    def run() -> tuple[Any, ...]:
        for batch in after:
            mvcc.apply(batch)
        return copy.deepcopy(contents(mvcc))

    straight = run()
    mvcc.lose_unflushed()
    assert contents(mvcc) == flushed
    assert run() == straight
    mvcc.lose_unflushed()
    assert contents(mvcc) == flushed
    run()
    mvcc.flush()
    mvcc.lose_unflushed()
    assert contents(mvcc) == straight


@settings(deadline=None, derandomize=True)
@given(st.lists(batches, max_size=8), keys)
def test_a_split_divides_the_data_without_sharing_it(written: list[Batch], at: bytes) -> None:
    whole, left = Mvcc(), Mvcc()
    for batch in written:
        whole.apply(batch)
        left.apply(batch)
    right = left.split(at)
    parts = contents(left), contents(right)
    assert all(key < at for key in left.keys(b"", b""))
    assert all(key >= at for key in right.keys(b"", b""))
    assert tuple({**a, **b} for a, b in zip(*(part[:3] for part in parts), strict=True)) == contents(whole)[:3]
    assert parts[0][3] + parts[1][3] == contents(whole)[3]
    merged = Mvcc()
    merged.add(right)
    merged.add(left)
    assert contents(merged) == contents(whole)
    merged.lose_unflushed()
    assert contents(merged) == contents(whole)
    for key in KEYS:
        (left if key < at else right).apply(((WRITE, key, WriteRecord(50, "delete", 49)), (LOCK, key, None)))
    left.lose_unflushed()
    assert all(record.commit_ts < 50 for found in left.write.values() for record in found)


@settings(deadline=None, derandomize=True)
@given(st.lists(batches, max_size=8), batches)
def test_a_snapshot_does_not_change_later(written: list[Batch], later: Batch) -> None:
    mvcc = Mvcc()
    for batch in written:
        mvcc.apply(batch)
    snapshot, then = mvcc.snapshot(), copy.deepcopy(contents(mvcc))
    mvcc.apply(later)
    first, second = Mvcc(), Mvcc()
    first.restore(snapshot)
    first.apply(later)
    second.restore(snapshot)
    assert contents(first) == contents(mvcc)
    assert contents(second) == then


def test_keys_are_sorted_and_within_bounds() -> None:
    mvcc = Mvcc()
    for key in (b"m", b"a", b"z", b"mm", b"b"):
        mvcc.apply(((WRITE, key, WriteRecord(2, "put", 1)),))
    mvcc.apply(((LOCK, b"locked only", Lock("put", b"a", 5, 3000)),))
    assert mvcc.keys(b"", b"") == [b"a", b"b", b"locked only", b"m", b"mm", b"z"]
    assert mvcc.keys(b"b", b"mm") == [b"b", b"locked only", b"m"]
    assert mvcc.keys(b"n", b"") == [b"z"]
