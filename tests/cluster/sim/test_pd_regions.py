"""PD's region table keeps the newest information, in whatever order heartbeats arrive."""

from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.pd import RegionTable

PEERS = ("kv1", "kv2", "kv3")


def region(id_: int, start: bytes, end: bytes, version: int) -> wire.Region:
    return wire.Region(id_, start, end, wire.RegionEpoch(1, version), PEERS)


def split(old: wire.Region, key: bytes, new_id: int) -> list[wire.Region]:
    version = old.epoch.version + 1
    return [region(old.id, old.start, key, version), region(new_id, key, old.end, version)]


def history(changes: list[tuple[str, int]]) -> list[list[wire.Region]]:
    """Return all regions after each split or merge, starting with one region for all keys."""
    stages = [[region(1, b"", b"", 1)]]
    for n, (change, number) in enumerate(changes):
        key, now = bytes([number]), stages[-1]
        at = next(i for i, old in enumerate(now) if old.contains(key))
        if change == "split" and now[at].start != key:
            stages.append([*now[:at], *split(now[at], key, n + 2), *now[at + 1 :]])
        elif change != "split" and at + 1 < len(now):
            pair = now[at : at + 2]
            source, target = pair if change == "merge right" else reversed(pair)
            prepared = region(source.id, source.start, source.end, source.epoch.version + 1)
            stages.append([prepared if old is source else old for old in now])
            version = max(prepared.epoch.version, target.epoch.version) + 1
            stages.append([*now[:at], region(target.id, pair[0].start, pair[1].end, version), *now[at + 2 :]])
    return stages


CHANGES = st.tuples(st.sampled_from(["split", "split", "merge left", "merge right"]), st.integers(1, 250))


@settings(deadline=None, derandomize=True)
@given(st.lists(CHANGES, max_size=10), st.randoms(use_true_random=False))
def test_late_heartbeats_never_replace_newer_regions(changes: list[tuple[str, int]], random: object) -> None:
    stages = history(changes)
    newest = stages[-1]
    older = [r for stage in stages for r in stage]
    random.shuffle(older)  # type: ignore[attr-defined]
    table = RegionTable(stages[0])
    for r in older[: len(older) // 2]:
        table.heartbeat(r, "kv2", 5)
    for r in newest:
        assert table.heartbeat(r, "kv1", 6)
    for r in older:  # sent before a change in the same term, or by a leader of an earlier term
        table.heartbeat(r, "kv3", 5 if r in newest else 6)
    for key in [b"", *(bytes([n, m]) for n in range(251) for m in (0, 255))]:
        found = table.find(key)
        assert found.region in newest
        assert found.region.contains(key)
        assert found.leader == "kv1"


def test_only_a_newer_term_changes_the_leader() -> None:
    whole = region(1, b"", b"", 1)
    table = RegionTable([whole])
    assert table.find(b"x") == wire.RegionInfo(whole, None)
    assert table.heartbeat(whole, "kv2", 7)
    assert not table.heartbeat(whole, "kv1", 6)
    assert table.find(b"x") == wire.RegionInfo(whole, "kv2")
    assert table.heartbeat(whole, "kv3", 8)
    assert table.find(b"x").leader == "kv3"
